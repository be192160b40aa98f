//! Refreshes the catalog's definitions of tables that a statement changes indirectly: through a trigger,
//! through the parent table of a foreign key, or as views of a table.

use super::progress::ActiveJob;
use crate::config::DDL_TIMEOUT;
use crate::ddl::DdlExecutor;
use crate::exec::Run;
use crate::session::ExecError;
use catalog::job::Effect;
use catalog::{Catalog, Command, DefinitionUpdate, Rejected, Table, TableName, TableRecord};
use errors::DdlError;
use meta_client::{MetaError, Precondition};
use rebalance::ddl::views::refresh_views;
use schema::{definition_update, is_current};
use sql::ObjectName;
use std::sync::Arc;

/// The maximum number of attempts while other sessions change the same tables.
const TRIES_MAX: u32 = 5;

/// Returns the other tables that reference any of `names` by a foreign key.
pub(crate) fn child_tables(catalog: &Catalog, names: &[TableName]) -> Vec<TableName> {
    let refers = |t: &&Arc<Table>| {
        let mut keys = t.definition.foreign_keys.iter();
        !names.contains(&t.name) && keys.any(|k| names.contains(&k.table))
    };
    let tables = catalog.tables.values();
    tables.filter(refers).map(|t| t.name.clone()).collect()
}

impl DdlExecutor<'_> {
    /// Returns the tables affected by a statement on the named trigger.
    pub(crate) fn tables_of_trigger(&self, trigger: &ObjectName, run: Run<'_>) -> Vec<TableName> {
        let Ok(name) = self.full_name(trigger) else {
            return Vec::new();
        };
        let has = |t: &&Arc<Table>| {
            let mut triggers = t.definition.triggers.iter();
            t.name.database == name.database && triggers.any(|t| t.name == name.table)
        };
        let catalog = self.worker.catalog();
        let tables = catalog.tables.values().filter(has);
        let mut out: Vec<_> = tables.map(|t| t.name.clone()).collect();
        let cursor = run.cursor(self.client);
        let head = sql::ddl::trigger(cursor);
        out.extend(head.map(|h| TableName {
            // A trigger and its table are in the same database.
            database: h.table.database.unwrap_or_else(|| name.database.clone()),
            table: h.table.name,
        }));
        out
    }

    /// Reloads the column types of the views over the tables that `effect` is about to create, change or
    /// rename. This is a step of the job, so it is repeated if the job is interrupted.
    pub(crate) async fn refresh_views(
        &mut self,
        job: &ActiveJob,
        effect: &Effect,
    ) -> Result<(), ExecError> {
        let has_new_columns = |new: &&TableRecord| {
            let known = self.find(&new.name);
            known.is_none_or(|old| old.definition.columns != new.definition.columns)
        };
        let changed = |tables: &[TableRecord]| {
            Vec::from_iter(
                tables
                    .iter()
                    .filter(has_new_columns)
                    .map(|t| t.name.clone()),
            )
        };
        let tables = match effect {
            Effect::PutTable(table) => changed(std::slice::from_ref(&**table)),
            Effect::PutTables(tables) => changed(tables),
            Effect::Rename(pairs) => pairs.iter().map(|(_, to)| to.clone()).collect(),
            _ => return Ok(()),
        };
        let phase = self.phase_of(job);
        // Unlike SetDefinitions, this also changes a view whose other tables are being resharded.
        let command = |views: &[Table]| {
            job.as_owner(Command::AdvanceJob {
                job: job.id,
                phase: phase.clone(),
                effect: Effect::PutTables(views.iter().map(TableRecord::from).collect()),
            })
        };
        let shared = &self.worker.shared;
        let refreshed = refresh_views(&shared.meta, &shared.directory, &tables, command).await;
        Ok(refreshed.map_err(|why| DdlError::JobInterrupted {
            job: job.id.0,
            progress: format!("reading the columns of dependent views: {why}"),
        })?)
    }

    /// Reloads table definitions from the shards into the catalog. The DDL has already been applied, so a
    /// failure is only a warning.
    pub(crate) async fn refresh_definitions(&mut self, names: &[TableName]) {
        if let Err(why) = self.try_refresh_definitions(names).await {
            tracing::warn!(why, "cannot refresh a table definition in the catalog");
            let text = format!(
                "the DDL was applied, but the catalog is outdated; run `shardctl table refresh`: {why}"
            );
            self.notes.add_warning(text);
        }
    }

    async fn try_refresh_definitions(&mut self, names: &[TableName]) -> Result<(), String> {
        for _ in 0..TRIES_MAX {
            let catalog = self.worker.catalog();
            let mut tables = Vec::new();
            let mut read = Ok(());
            for name in names {
                match self.definition_update(&catalog, name).await {
                    Ok(new) => tables.extend(new),
                    Err(why) => read = Err(format!("{name}: {why}")),
                }
            }
            if tables.is_empty() {
                return read;
            }
            let meta = &self.worker.shared.meta;
            let user = &self.client.user.name;
            let precondition = Precondition {
                epoch: catalog.epoch,
                holds: |now: &Catalog| tables.iter().all(|t| is_current(t, &catalog, now)),
                timeout: DDL_TIMEOUT,
            };
            let tables = tables.clone();
            let command = Command::SetDefinitions { tables };
            match precondition.propose(&**meta, user, command).await {
                Ok(now) => {
                    self.worker.set_catalog(now);
                    return read;
                }
                Err(MetaError::Rejected(Rejected::Epoch { now, .. })) => {
                    self.wait_for_catalog(now).await
                }
                Err(error) => return Err(error.to_string()),
            }
        }
        Err("other sessions keep changing the table".to_string())
    }

    /// Waits until this proxy has received the catalog of `epoch`.
    async fn wait_for_catalog(&self, epoch: u64) {
        let mut updates = self.worker.shared.meta.watch();
        let known = tokio::time::timeout(DDL_TIMEOUT, updates.wait_for(|c| c.epoch >= epoch)).await;
        if let Ok(Ok(catalog)) = known.map(|seen| seen.map(|guard| guard.clone())) {
            self.worker.set_catalog(catalog);
        }
    }

    /// Reads a table's definition from its shard; `None` if the catalog is already up to date.
    async fn definition_update(
        &mut self,
        catalog: &Catalog,
        name: &TableName,
    ) -> Result<Option<DefinitionUpdate>, String> {
        let Some(table) = catalog.tables.get(name) else {
            return Ok(None);
        };
        let Some(shard) = self.shards_of(table).first().copied() else {
            return Ok(None);
        };
        let read = self.read_definition(name, shard).await;
        let found = read.map_err(|_| "its shard does not respond".to_string())?;
        let new = definition_update(catalog, table, &[(catalog.shard_name(shard), &found)])
            .map_err(|e| e.to_string())?;
        Ok((new.definition != table.definition).then_some(new))
    }
}
