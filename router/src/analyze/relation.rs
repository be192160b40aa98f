//! Resolves table names to CTEs, system tables and catalog tables.

use crate::Refusal;
use crate::analyze::block::Cte;
use crate::analyze::builder::Builder;
use crate::analyze::information_schema::object_table;
use crate::analyze::instance::Relation;
use crate::analyze::scope::is_system_schema;
use catalog::SameName;
use errors::ReadError;
use sqlparser::ast::Ident;

impl Builder<'_> {
    /// Resolves a name against the CTEs of the enclosing queries, then the catalog. `None` for an unsupported
    /// name, such as one with three parts.
    pub(super) fn relation(&mut self, name: &[&Ident]) -> Option<Relation> {
        let table = match name {
            [table] => table,
            [database, table] => return Some(self.stored_table(&database.value, &table.value)),
            _ => return None,
        };
        if self.find_cte(|name| name.is_name(&table.value)).is_some() {
            // Case sensitivity depends on the server.
            return self.find_cte(|name| name == table.value);
        }
        if table.value.eq_ignore_ascii_case("dual") && table.quote_style.is_none() {
            return Some(Relation::Dual);
        }
        let Some(database) = self.ctx.database else {
            self.out.is_understood = false;
            self.refuse(Refusal::no_database());
            return Some(Relation::Unknown);
        };
        Some(self.stored_table(database, &table.value))
    }

    fn stored_table(&mut self, database: &str, table: &str) -> Relation {
        if database.eq_ignore_ascii_case("information_schema") {
            return Relation::InformationSchema(object_table(table));
        }
        if is_system_schema(database) {
            return Relation::System;
        }
        match self.ctx.catalog.table(database, table) {
            Some(known) => return Relation::Table(known.clone()),
            // Every server has sequence tables, so they can be used together with temporary tables.
            None if self.ctx.flavor.mariadb && is_sequence(table) => {
                let what = "sequence tables (seq_M_to_N)";
                self.refuse(ReadError::UnsupportedConstruct { what }.into());
            }
            None => self.refuse(Refusal::no_such_table(database, table)),
        }
        Relation::Unknown
    }

    fn find_cte(&self, is_named: impl Fn(&str) -> bool) -> Option<Relation> {
        let is_match = |cte: &Cte<'_>| cte.is_visible && is_named(&cte.alias.name.value);
        self.queries.iter().rev().find_map(|&q| {
            let at = self.out.queries[q].ctes.iter().rposition(is_match)?;
            Some(Relation::Cte(q, at))
        })
    }
}

/// True for the names of MariaDB's sequence tables, such as `seq_1_to_10` and `seq_1_to_10_step_3`.
fn is_sequence(table: &str) -> bool {
    let lower = table.to_ascii_lowercase();
    let is_number = |n: &str| !n.is_empty() && n.bytes().all(|b| b.is_ascii_digit());
    let Some((from, rest)) = lower
        .strip_prefix("seq_")
        .and_then(|r| r.split_once("_to_"))
    else {
        return false;
    };
    let (to, step) = rest.split_once("_step_").unwrap_or((rest, "1"));
    [from, to, step].into_iter().all(is_number)
}
