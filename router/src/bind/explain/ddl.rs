//! Explains DDL statements.

use super::Explanation;
use crate::plan::PlannedStatement;
use crate::plan::ddl::DdlPlan;
use sql::ddl::Ddl;

/// Appends the EXPLAIN SHARD lines of a DDL statement.
pub(super) fn explain_ddl(plan: &DdlPlan, planned: &PlannedStatement, out: &mut Explanation<'_>) {
    out.put("kind", "ddl");
    out.put("action", describe(&plan.ddl));
    out.tables(&planned.tables);
    for step in &plan.steps {
        let objects = step.objects.iter().map(|o| {
            if o.table.is_empty() {
                format!("database {}", o.database)
            } else {
                o.to_string()
            }
        });
        out.put("locks", Vec::from_iter(objects).join(", "));
        out.put("shards", out.names(&step.shards));
        out.put("sql", &step.sql);
    }
}

fn describe(ddl: &Ddl) -> String {
    let list = |names: &[sql::ObjectName]| {
        let names: Vec<_> = names.iter().map(|n| n.to_string()).collect();
        names.join(", ")
    };
    match ddl {
        Ddl::CreateTable(t) if t.temporary => {
            format!(
                "create temporary table {} on the default shard of its database",
                t.table
            )
        }
        Ddl::CreateTable(t) => format!("create table {}", t.table),
        Ddl::DropTable { tables, .. } => format!("drop {}", list(tables)),
        Ddl::AlterTable { table, .. } => format!("alter {table}"),
        Ddl::RenameTable { pairs, .. } => {
            let pairs = pairs.iter().map(|(from, to)| format!("{from} to {to}"));
            format!("rename {}", pairs.collect::<Vec<_>>().join(", "))
        }
        Ddl::Truncate(table) => format!("truncate {table}"),
        Ddl::CreateIndex { table, .. } => format!("create an index on {table}"),
        Ddl::DropIndex(table) => format!("drop an index on {table}"),
        Ddl::CreateDatabase { name, .. } => format!("create database {name}"),
        Ddl::DropDatabase { name, .. } => format!("drop database {name}"),
        Ddl::AlterDatabase(name) => {
            format!("alter database {}", name.as_deref().unwrap_or("(current)"))
        }
        Ddl::CreateView { view, .. } => format!("create view {view}"),
        Ddl::DropView { views, .. } => format!("drop view {}", list(views)),
        Ddl::Routine(name) => {
            format!(
                "define {name} on its database's default shard, or on the shards of a trigger's table"
            )
        }
        Ddl::Maintain(list_of) => format!("run table maintenance on {}", list(list_of)),
    }
}
