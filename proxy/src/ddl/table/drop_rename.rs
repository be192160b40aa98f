//! DROP, RENAME and TRUNCATE TABLE.

use crate::ddl::job::catalog_refresh::child_tables;
use crate::ddl::job::progress::exchanges_names;
use crate::ddl::{DdlConnection, DdlExecutor};
use crate::exec::Run;
use crate::session::ExecError;
use catalog::job::Effect;
use catalog::{FunctionKind, Placement, Table, TableName};
use errors::NameError;
use router::plan::ddl::alter::check_not_used_by_triggers;
use router::plan::ddl::rename::Renames;
use router::plan::ddl::steps::{self, JobStep};
use router::plan::ddl::text::SchemaObject;
use schema::dependents::TableDistribution;
use sql::ObjectName;
use sql::shard_by::ShardBy;

/// Orders tables so that each is dropped after the tables whose triggers use it. A DROP can stop midway, and
/// must not leave a trigger that refers to a name another table could take.
fn order_by_triggers(
    catalog: &catalog::Catalog,
    mut remaining: Vec<TableName>,
) -> Result<Vec<TableName>, ExecError> {
    let mut order = Vec::new();
    while let Some(first) = remaining.first() {
        let unused = |name: &TableName| {
            let gone = [&order[..], std::slice::from_ref(name)].concat();
            check_not_used_by_triggers(catalog, name, &gone)
        };
        let next = remaining.iter().position(|name| unused(name).is_ok());
        if next.is_none() {
            unused(first)?;
        }
        order.push(remaining.remove(next.unwrap_or(0)));
    }
    Ok(order)
}

/// Orders tables to imitate MySQL, which drops all or none regardless of foreign keys among them. Tables
/// referenced by a table that stays come first, so they fail early; then children precede their parents.
fn order_by_foreign_keys(
    catalog: &catalog::Catalog,
    mut remaining: Vec<TableName>,
) -> Vec<TableName> {
    let children = |name: &TableName| child_tables(catalog, std::slice::from_ref(name));
    let is_referenced = |name: &TableName| children(name).iter().any(|c| !remaining.contains(c));
    let mut order: Vec<TableName> = remaining
        .iter()
        .filter(|n| is_referenced(n))
        .cloned()
        .collect();
    remaining.retain(|name| !order.contains(name));
    while !remaining.is_empty() {
        let is_free = |name: &TableName| {
            children(name)
                .iter()
                .all(|c| c == name || !remaining.contains(c))
        };
        let next = remaining.iter().position(is_free).unwrap_or(0);
        order.push(remaining.remove(next));
    }
    order
}

/// Returns true if the table has the method and the sharding key of a rule. Its shards may differ, because
/// resharding does not update rules.
fn has_method_and_key(table: &Table, rule: &ShardBy) -> bool {
    let (kind, columns) = match rule {
        ShardBy::Single { .. } => return matches!(table.placement, Placement::Single(_)),
        ShardBy::Reference => return table.placement == Placement::Reference,
        ShardBy::Hash { columns, .. } => (FunctionKind::Hash, columns),
        ShardBy::Range { columns, .. } => (FunctionKind::Range, columns),
        ShardBy::List { columns, .. } => (FunctionKind::List, columns),
    };
    table.sharding().is_some_and(|sharding| {
        let positions = columns.iter().map(|column| sharding.key_index(column));
        table.placement.kind() == kind.name() && positions.eq((0..sharding.key.len()).map(Some))
    })
}

impl DdlExecutor<'_> {
    /// Resolves the names in DROP TABLE or DROP VIEW. Like the server, fails before dropping
    /// anything if a name is repeated or, on MySQL, missing.
    pub(crate) fn names_to_drop(
        &self,
        objects: &[ObjectName],
        kind: SchemaObject,
        if_exists: bool,
    ) -> Result<Vec<TableName>, ExecError> {
        let mut names = Vec::new();
        for object in objects {
            let name = self.full_name(object)?;
            if names.contains(&name) {
                return Err(NameError::DuplicateTableName { table: name.table }.into());
            }
            names.push(name);
        }
        let views = kind == SchemaObject::View;
        let is_missing = |name: &&TableName| self.find(name).is_none_or(|t| t.is_view() != views);
        let missing = Vec::from_iter(names.iter().filter(is_missing).map(|n| n.to_string()));
        if if_exists || missing.is_empty() || self.worker.flavor.get().mariadb {
            return Ok(names);
        }
        let tables = missing.join(",");
        Err(NameError::UnknownTables { tables }.into())
    }

    pub(crate) async fn drop_tables(
        &mut self,
        tables: &[ObjectName],
        if_exists: bool,
    ) -> Result<(), ExecError> {
        let mut names = self.names_to_drop(tables, SchemaObject::Table, if_exists)?;
        let mariadb = self.worker.flavor.get().mariadb;
        if !mariadb {
            names = order_by_foreign_keys(&self.worker.catalog(), names);
        }
        let mut missing = Vec::new();
        let mut views = Vec::new();
        for name in order_by_triggers(&self.worker.catalog(), names)? {
            let Some(entry) = self.find(&name) else {
                if !self.drop_sequence(&name).await? {
                    missing.push(name);
                }
                continue;
            };
            if entry.is_view() {
                if mariadb {
                    views.push(name)
                } else {
                    missing.push(name)
                }
                continue;
            }
            let step = steps::drop_table(&self.worker.catalog(), &entry);
            self.step_with_locks(step, Effect::DropTables(vec![name]))
                .await?;
        }
        self.report_missing(&views, if_exists, |view| NameError::IsView { view })?;
        self.report_missing(&missing, if_exists, |tables| NameError::UnknownTables {
            tables,
        })
    }

    /// Fails if any names are missing or, with IF EXISTS, adds a note for each.
    pub(crate) fn report_missing(
        &mut self,
        missing: &[TableName],
        if_exists: bool,
        error: impl Fn(String) -> NameError,
    ) -> Result<(), ExecError> {
        if missing.is_empty() {
            return Ok(());
        }
        let names = missing.iter().map(|n| n.to_string());
        if if_exists {
            names.for_each(|name| self.notes.note(&error(name).into()));
            return Ok(());
        }
        Err(error(names.collect::<Vec<_>>().join(",")).into())
    }

    pub(crate) async fn truncate(&mut self, table: &ObjectName) -> Result<(), ExecError> {
        let (_, entry) = self.table(table)?;
        let step = steps::truncate(&self.worker.catalog(), &entry);
        self.step_with_locks(step, Effect::Nothing).await
    }

    pub(crate) async fn rename_tables(
        &mut self,
        pairs: &[(ObjectName, ObjectName)],
        if_exists: bool,
        run: Run<'_>,
    ) -> Result<(), ExecError> {
        if let [(from, to)] = pairs
            && self.rename_sequence(from, to, run).await?
        {
            return Ok(());
        }
        let named = pairs
            .iter()
            .map(|(from, to)| Ok((self.full_name(from)?, self.full_name(to)?)));
        let named = named.collect::<Result<_, ExecError>>()?;
        let Renames {
            pairs: renames,
            placements,
            shards,
            missing,
        } = Renames::of(&self.worker.catalog(), named, if_exists)?;
        missing.iter().for_each(|m| self.notes.note(m));
        if renames.is_empty() {
            return Ok(());
        }
        let objects = renames
            .iter()
            .flat_map(|(a, b)| [a.clone(), b.clone()])
            .collect();
        let sql = String::from_utf8_lossy(run.text).into_owned();
        let names = renames.iter().map(|(_, to)| to.clone()).collect();
        let step = JobStep {
            objects,
            shards,
            sql,
        };
        self.rename(step, renames, &placements, run).await?;
        self.refresh_renamed(names).await;
        Ok(())
    }

    /// Runs a RENAME job. Fails if an existing view or stored program would be broken by one of the new
    /// names.
    pub(crate) async fn rename(
        &mut self,
        step: JobStep,
        renames: Vec<(TableName, TableName)>,
        placements: &[(TableName, Placement)],
        run: Run<'_>,
    ) -> Result<(), ExecError> {
        let mut job = self
            .start_job(&step.sql, step.objects, &step.shards)
            .await?;
        if let Some(&n) = job.in_doubt().first().filter(|_| exchanges_names(&renames)) {
            return Err(self.exchange_in_doubt(&job, n));
        }
        for (name, placement) in placements {
            let catalog = self.worker.catalog();
            let mut sources = renames
                .iter()
                .filter_map(|(from, to)| self.find(from).filter(|_| to == name));
            let spread =
                if sources.any(|table| router::analyze::views::needs_gather(&catalog, &table)) {
                    Some(TableDistribution::Sharded)
                } else {
                    TableDistribution::of(&catalog, placement)
                };
            self.check_dependents(&job, name, spread, &step.shards)
                .await?;
        }
        let tables = renames.iter().map(|(from, _)| from).filter(|t| {
            let known = self.find(t);
            known.is_some_and(|t| !t.is_view())
        });
        let tables: Vec<_> = tables.cloned().collect();
        // Index tables are in the database of their table.
        if renames
            .iter()
            .any(|(from, to)| from.database != to.database)
        {
            for name in &tables {
                Box::pin(self.drop_indexes(&job, name, |_| true)).await?;
            }
            // A table with a trigger cannot change its database.
            for shard in &step.shards {
                if let Err(error) = self.worker.drop_insert_fences(*shard, &tables).await {
                    self.abandon_unless_begun(&job).await?;
                    return Err(error.into());
                }
            }
        }
        if !tables.is_empty() {
            if sql::ddl::has_nowait(run.cursor(self.client)) {
                Box::pin(self.check_unused_for_job(&job, &tables, &step.shards)).await?;
            } else {
                self.lock_for_job(&job, &tables, &step.shards, DdlConnection::Separate)
                    .await?;
            }
        }
        let done = self.run_job(&mut job, &step.sql).await;
        self.lock_retries_until = None;
        self.table_locks.clear();
        done?;
        self.finish_job(&job, Effect::Rename(renames)).await?;
        for (name, _) in placements {
            self.warn_of_ignored_rule(name);
        }
        Ok(())
    }

    /// Warns if a renamed table is not sharded as the rule for its new name declares. Rules apply only when
    /// a table is created.
    fn warn_of_ignored_rule(&mut self, name: &TableName) {
        let catalog = self.worker.catalog();
        let (Some(table), Some(declared), Ok(Some(rule))) = (
            catalog.tables.get(name).filter(|t| !t.is_view()),
            catalog.rules.get(name),
            self.pending_rule(name),
        ) else {
            return;
        };
        if !has_method_and_key(table, &rule.by) {
            let clause = &declared.clause;
            let text = format!(
                "Table {name} keeps its placement ({}), although the sharding rule for that name is \
                 {clause}. To apply the rule, run shardctl reshard start --rule {name} \"{clause}\"",
                table.placement.kind()
            );
            tracing::warn!(table = %name, "a renamed table does not follow the sharding rule for its name");
            self.notes.add_warning(text);
        }
    }

    /// Refreshes renamed tables and their children: the server also renames auto-named foreign keys.
    pub(crate) async fn refresh_renamed(&mut self, mut names: Vec<TableName>) {
        names.extend(child_tables(&self.worker.catalog(), &names));
        self.refresh_definitions(&names).await;
    }
}
