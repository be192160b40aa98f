//! ALTER TABLE, CREATE INDEX and DROP INDEX: checks the statement against the sharding key, runs it as a job,
//! and reloads the table definition into the catalog.

pub(crate) mod force;
pub(crate) mod in_doubt;
pub(crate) mod revert;
pub(crate) mod sharding_key;
pub(crate) mod validation;

use super::job::catalog_refresh::child_tables;
use super::job::progress::ActiveJob;
use super::table::create::TargetPlacement;
use super::{DdlExecutor, table_exists_error};
use crate::exec::Run;
use crate::session::ExecError;
use catalog::job::Effect;
use catalog::{Table, TableName};
use errors::DdlError;
use router::plan::ddl::alter::{check_alter, check_unique};
use router::plan::ddl::steps::JobStep;
use sql::ddl::AlterAction;
use sql::{ObjectName, Token};

impl DdlExecutor<'_> {
    pub(super) async fn alter_table(
        &mut self,
        table: &ObjectName,
        actions: &[AlterAction],
        run: Run<'_>,
    ) -> Result<(), ExecError> {
        let (name, entry) = self.table(table)?;
        check_alter(
            &self.worker.catalog(),
            &entry,
            actions,
            (run.text, &run.lexed.tokens),
        )?;
        self.check_key_columns(&entry, actions, run).await?;
        let mut renamed = None;
        for action in actions {
            match action {
                AlterAction::ForeignKey(key) => {
                    self.check_foreign_key(&name, &entry.placement, key)?
                }
                AlterAction::MakeAutoIncrement { column, .. } => {
                    self.check_add_auto_increment(&entry, column).await?;
                    self.check_ids_not_truncated(&entry, column, actions, run)
                        .await?;
                }
                AlterAction::ExchangePartition(Some(other)) => {
                    let (_, other) = self.table(other)?;
                    if other.placement != entry.placement {
                        let table = name.to_string();
                        return Err(DdlError::ExchangePartition { table }.into());
                    }
                }
                AlterAction::RenameTo(to) => renamed = Some(self.full_name(to)?),
                _ => {}
            }
        }
        match renamed {
            Some(to) => {
                // The table's shards cannot detect a table of that name on another shard.
                if self.find(&to).is_some_and(|other| other.id != entry.id) {
                    return Err(table_exists_error(&to).into());
                }
                let renames = vec![(name.clone(), to.clone())];
                let placements = [(to.clone(), entry.placement.clone())];
                let step = JobStep {
                    objects: vec![name, to.clone()],
                    shards: self.shards_of(&entry),
                    sql: String::from_utf8_lossy(run.text).into_owned(),
                };
                self.rename(step, renames, &placements, run).await?;
                self.refresh_renamed(vec![to]).await;
                Ok(())
            }
            None => self.run_alter_job(&name, &entry, actions, run).await,
        }
    }

    /// Runs an index change, which does not affect the table's placement.
    pub(super) async fn alter_indexes(
        &mut self,
        table: &ObjectName,
        run: Run<'_>,
    ) -> Result<(), ExecError> {
        let (name, entry) = self.table(table)?;
        self.run_alter_job(&name, &entry, &[], run).await
    }

    pub(super) async fn create_index(
        &mut self,
        table: &ObjectName,
        unique: bool,
        columns: &[String],
        run: Run<'_>,
    ) -> Result<(), ExecError> {
        let (name, entry) = self.table(table)?;
        if unique {
            check_unique(&entry, columns)?;
        }
        self.run_alter_job(&name, &entry, &[], run).await
    }

    async fn run_alter_job(
        &mut self,
        name: &TableName,
        entry: &Table,
        actions: &[AlterAction],
        run: Run<'_>,
    ) -> Result<(), ExecError> {
        let shards = self.shards_of(entry);
        let sql = String::from_utf8_lossy(run.text).into_owned();
        let mut objects = vec![name.clone()];
        for action in actions {
            // The other table's rows are replaced too, without row events in the binlog.
            if let AlterAction::ExchangePartition(Some(other)) = action {
                objects.push(self.table(other)?.0);
            }
        }
        let mut job = self.start_job(&sql, objects, &shards).await?;
        if let Err(stop) = self.resolve_in_doubt(&mut job, name, actions).await {
            self.abandon_unless_begun(&job).await?;
            return Err(stop);
        }
        self.validate_on_shards(&mut job, entry, actions, run)
            .await?;
        let is_no_wait = |t: &Token| router::statement_flags::is_word(run.text, *t, b"NOWAIT");
        let may_wait = !run.lexed.tokens.iter().any(is_no_wait);
        self.probe_metadata_locks(&mut job, name, may_wait).await?;
        let before = self.definitions_before(&job, name, actions, run).await;
        if let Err(stop) = self.run_job(&mut job, &sql).await {
            return Err(self
                .revert_alter(&mut job, name, &before)
                .await?
                .unwrap_or(stop));
        }
        let now = self.finish_and_refresh(&job, entry).await?;
        // A column that their foreign keys reference may have been renamed.
        let children = child_tables(&self.worker.catalog(), std::slice::from_ref(name));
        self.refresh_definitions(&children).await;
        self.raise_auto_increment(&now, run).await
    }

    /// Finishes the job of an altered table, and stores the table's new definition in the catalog.
    pub(super) async fn finish_and_refresh(
        &mut self,
        job: &ActiveJob,
        entry: &Table,
    ) -> Result<Table, ExecError> {
        let shard = self.shards_of(entry)[0];
        let target = TargetPlacement::Fixed(entry.placement.clone());
        let read = self.table_entry(&entry.name, target, shard, Some(entry));
        let now = Table {
            id: entry.id,
            ..read.await?
        };
        self.finish_job(job, Effect::put_table(&now)).await?;
        Ok(now)
    }
}
