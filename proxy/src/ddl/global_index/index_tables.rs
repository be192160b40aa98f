//! Creates index tables, and attaches and detaches them in the catalog. Index jobs drop the detached ones,
//! and build what a statement leaves incomplete; see [`catalog::index_job`].

use crate::config::DDL_TIMEOUT;
use crate::ddl::DdlExecutor;
use crate::ddl::job::progress::ActiveJob;
use crate::ddl::table::create::invalid_rule;
use crate::session::ExecError;
use catalog::global_index::{GlobalIndex, IndexState};
use catalog::job::{DdlPhase, Effect};
use catalog::{Command, ShardId, Table, TableName};
use errors::DdlError;
use futures_util::future::join_all;
use router::plan::ddl::text::SchemaObject;
use schema::global_index::{plan_job_indexes, tables_of_job};
use shard::ShardError;
use std::sync::Arc;
use txn::undo::driver::init_session;
use txn::undo::policy::is_set_up_ahead;
use txn::undo::setup::enable_undo_log;

impl DdlExecutor<'_> {
    /// Creates the index tables that `table` lacks, and adds their indexes to it in this state. Returns their
    /// catalog entries.
    pub(crate) async fn create_index_tables(
        &self,
        job: &ActiveJob,
        table: &mut Table,
        state: IndexState,
    ) -> Result<Vec<Table>, ExecError> {
        let catalog = self.worker.catalog();
        let planned = plan_job_indexes(&catalog, table, job.id);
        // Writers use the index of an existing table at once, and would block the creation of its triggers.
        let needs_undo_log =
            state == IndexState::Building && is_set_up_ahead(&catalog, self.worker.flavor.get());
        let retention = self.worker.shared.transactions.undo_log_retention();
        let mut created = Vec::new();
        for mut new in planned.map_err(|why| invalid_rule(&table.name, why))? {
            for shard in self.shards_of(&new.table) {
                let mut conn = self.connect_privileged(shard).await?;
                new.create(&mut conn).await?;
                if needs_undo_log {
                    init_session(&mut conn).await?;
                    // If the setup lock is busy, the first writer does this instead.
                    enable_undo_log(&mut conn, &new.table.name, retention, &|_| false).await?;
                }
            }
            let indexes = &mut Arc::make_mut(&mut table.options).global_indexes;
            indexes.push(GlobalIndex { state, ..new.index });
            created.push(new.table);
        }
        Ok(created)
    }

    /// Tells the client what the global indexes cost, for the keys whose name `is_new` accepts.
    pub(crate) fn note_index_costs(&mut self, table: &Table, is_new: impl Fn(&str) -> bool) {
        for key in table.indexed_keys().filter(|key| is_new(&key.name)) {
            let cost = DdlError::GlobalIndexCost {
                key: key.name.clone(),
                table: table.name.to_string(),
                columns: key.part_names().join(", "),
            };
            self.notes.note(&cost.into());
        }
    }

    /// Stores a table and its new index tables in the catalog while the job goes on, and waits until all
    /// writers use them.
    pub(crate) async fn publish(
        &mut self,
        job: &ActiveJob,
        phase: &DdlPhase,
        table: &Table,
        index_tables: &[Table],
    ) -> Result<(), ExecError> {
        let effect = Effect::put_indexed_table(table, index_tables);
        Box::pin(self.refresh_views(job, &effect)).await?;
        let advance = Command::AdvanceJob {
            job: job.id,
            phase: phase.clone(),
            effect,
        };
        let epoch = self.propose(job.as_owner(advance)).await?.epoch;
        self.await_epoch(epoch, &job.objects).await
    }

    /// Drops some global indexes of a table. Until they are rebuilt, writers search all shards.
    pub(crate) async fn drop_indexes(
        &mut self,
        job: &ActiveJob,
        name: &TableName,
        is_outdated: impl Fn(&GlobalIndex) -> bool,
    ) -> Result<(), ExecError> {
        let has_any = |t: &Arc<Table>| t.options.global_indexes.iter().any(&is_outdated);
        // Only TRUNCATE gets here under LOCK TABLES, and its stale entries are harmless.
        let Some(table) = self
            .find(name)
            .filter(|t| has_any(t) && !self.is_under_locks())
        else {
            return Ok(());
        };
        let table = table.without_indexes(&is_outdated);
        let published = self.publish(job, &DdlPhase::Applying, &table, &[]).await;
        if published.is_err() && !job.may_have_begun() {
            self.abandon_unless_begun(job).await?;
        }
        published
    }

    /// Drops the index tables that a job has created and not entered in the catalog. The job has failed
    /// already, and leftovers are hidden and empty, so errors are only logged.
    pub(crate) async fn discard_index_tables(&self, job: &ActiveJob) {
        let (catalog, Some(table)) = (self.worker.catalog(), job.objects.first()) else {
            return;
        };
        let discard_on = async |shard: ShardId| {
            let mut conn = self.connect_privileged(shard).await?;
            let names = tables_of_job(&mut conn, &table.database, job.id).await?;
            for name in names
                .iter()
                .filter(|name| !catalog.tables.contains_key(*name))
            {
                conn.run(&SchemaObject::Table.drop_if_exists(&name.quoted()))
                    .await?;
            }
            Ok::<_, ShardError>(())
        };
        let all = join_all(job.shards.iter().map(|(shard, _)| discard_on(*shard)));
        let done = tokio::time::timeout(DDL_TIMEOUT, all).await;
        if !done.is_ok_and(|each| each.iter().all(Result::is_ok)) {
            tracing::warn!(
                job = job.id.0,
                "cannot drop the index tables of a failed DDL job"
            );
        }
    }
}
