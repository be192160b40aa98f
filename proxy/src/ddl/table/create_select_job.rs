//! The job of a CREATE TABLE ... SELECT whose rows are written by the proxy. The job lasts until the rows are
//! committed, so the table enters the catalog complete or not at all. Until then only the creating session
//! can see it.

use crate::config::DDL_TIMEOUT;
use crate::ddl::job::progress::ActiveJob;
use crate::ddl::job::shard_execution::CancelOn;
use crate::ddl::lock::ddl_lock::DdlLock;
use crate::ddl::table::foreign_keys::ForwardReferences;
use crate::ddl::{DdlExecutor, table_exists_error};
use crate::exec::Run;
use crate::exec::transaction::control;
use crate::session::ddl_state::DdlConflict;
use crate::session::{ExecError, ExecResult, Session};
use catalog::global_index::IndexState;
use catalog::job::Effect;
use catalog::{Capability, Command, JobId, JobKind, Placement, ShardProgress, Table, TableId};
use errors::{ClientError, DdlError};
use router::analyze::create_select::{filling, is_filling};
use router::plan::ddl::text::SchemaObject;
use sql::ddl::CreateTable;
use txn::TransactionMode;

/// A table that exists on its shards but is not in the catalog yet.
pub(crate) struct PendingTable {
    job: ActiveJob,
    pub table: Table,
    /// The tables of its global indexes.
    index_tables: Vec<Table>,
}

impl DdlExecutor<'_> {
    /// Creates the empty table. `run` is the CREATE TABLE without the query; `statement` is the client's
    /// text.
    pub(crate) async fn start_pending_table(
        &mut self,
        create_table: &CreateTable,
        statement: &[u8],
        run: Run<'_>,
    ) -> Result<PendingTable, ExecError> {
        let name = self.full_name(&create_table.table)?;
        if !run.catalog.databases.contains_key(&name.database) {
            return Err(ClientError::unknown_database(&name.database).into());
        }
        if self.find(&name).is_some() {
            // Created concurrently: restart the statement, which then honors IF NOT EXISTS and the like.
            self.client.ddl.conflict = Some(DdlConflict::Changed);
            return Err(table_exists_error(&name).into());
        }
        let (sql, (shards, target)) = self.sql_and_placement(create_table, &name, run).await?;
        self.check_charsets(&sql, &shards).await?;
        let statement = filling(&String::from_utf8_lossy(statement));
        let mut job = self
            .start_job(&statement, vec![name.clone()], &shards)
            .await?;
        if job.resumed {
            // It is unknown which rows the earlier attempt wrote.
            self.drop_pending_table(&mut job).await?;
            job = self
                .start_job(&statement, vec![name.clone()], &shards)
                .await?;
        }
        job.stream_as(&sql);
        self.check_dependents(&job, &name, target.spread(&self.worker.catalog()), &shards)
            .await?;
        let create = async {
            // After this check, any table of this name on a shard belongs to the job and may be dropped.
            if !self.shards_with_table(&name, &shards).await?.is_empty() {
                return Err(table_exists_error(&name).into());
            }
            let drop = SchemaObject::Table.drop_if_exists(&name.quoted());
            self.run_job_or_undo(&mut job, &sql, Some(&drop)).await?;
            let mut table = self
                .new_table_entry(create_table, &name, target, shards[0], run)
                .await?;
            // The table needs a sequence before the catalog assigns its id. Job ids are never table ids.
            table.id = TableId(job.id.0);
            self.check_references(&table, ForwardReferences::MustBeLocal)?;
            self.raise_auto_increment(&table, run).await?;
            let index_tables = self
                .create_index_tables(&job, &mut table, IndexState::Public)
                .await?;
            self.stream_pending_table(&mut job, &table).await?;
            Ok::<_, ExecError>((table, index_tables))
        };
        match create.await {
            Ok((table, index_tables)) => Ok(PendingTable {
                job,
                table,
                index_tables,
            }),
            Err(stop) => {
                self.discard_pending_table(&mut job).await;
                Err(stop)
            }
        }
    }

    /// Drops the job's table from every shard that may have it, and abandons the job.
    async fn drop_pending_table(&mut self, job: &mut ActiveJob) -> Result<(), ExecError> {
        for name in job.objects.clone() {
            let drop = SchemaObject::Table.drop_if_exists(&name.quoted());
            for n in 0..job.shards.len() {
                if matches!(
                    job.shards[n].1,
                    ShardProgress::Done | ShardProgress::Sent { .. }
                ) {
                    // This fails if the job has finished after all, and otherwise prevents it from finishing.
                    self.record_progress(job, n, job.sent(n, "drop was started"))
                        .await?;
                    self.run_on(job.shards[n].0, &drop, CancelOn::Kill).await?;
                }
            }
        }
        self.discard_index_tables(job).await;
        self.withdraw_pending_table(job).await?;
        self.abandon_job(job).await
    }

    /// Drops a table that could not be filled, as a single server does. If that fails, the job keeps it
    /// hidden.
    async fn discard_pending_table(&mut self, job: &mut ActiveJob) {
        if !self.worker.catalog().jobs.contains_key(&job.id) {
            return;
        }
        self.client.info.set_cleaning_up(true);
        let dropped = tokio::time::timeout(DDL_TIMEOUT, self.drop_pending_table(job)).await;
        self.client.info.set_cleaning_up(false);
        if !matches!(dropped, Ok(Ok(()))) {
            tracing::warn!(
                job = job.id.0,
                "cannot drop an incomplete table; its DDL job keeps it hidden"
            );
        }
    }

    /// Cancels a CREATE TABLE ... SELECT job and drops its table. Returns false if the job still exists.
    pub(crate) async fn cancel_create_select(&mut self, id: JobId) -> bool {
        let catalog = self.worker.catalog();
        let found = catalog.jobs.get(&id).filter(|job| is_filling(job));
        let Some((JobKind::Ddl(d), found)) = found.map(|job| (&job.kind, job)) else {
            return false;
        };
        let shards = d.shards.clone();
        let objects = found.objects.clone();
        let mut job = ActiveJob::new(id, found.owner, shards, objects, DdlLock::default());
        let dropped = tokio::time::timeout(DDL_TIMEOUT, self.drop_pending_table(&mut job)).await;
        let is_gone = matches!(dropped, Ok(Ok(())));
        if !is_gone {
            let text = "cannot drop the incomplete table on all shards; drop it there manually";
            self.notes.add_warning(text.to_string());
        }
        is_gone
    }
}

impl PendingTable {
    /// Runs `rows` to fill the table, commits, and publishes the table in the catalog. Drops it on failure.
    pub(crate) async fn fill(
        mut self,
        session: &mut Session,
        rows: impl AsyncFnOnce(&mut Session) -> ExecResult,
    ) -> ExecResult {
        let job = self.job.id;
        let effect = self.effect();
        session.client.ddl.filling = Some(Box::new(Command::FinishJob { job, effect }));
        let original_mode = session.client.transactions.mode;
        if session.client.transaction_mode(&session.worker) == TransactionMode::Compensating {
            // A table with a DDL job has no undo log. It needs none: partial contents are never visible.
            session.client.transactions.mode = Some(TransactionMode::OnePhase);
        }
        let mut done = rows(session).await;
        let succeeded =
            |done: &ExecResult| done.as_ref().is_ok_and(|outcome| outcome.error.is_none());
        if succeeded(&done)
            && let Err(stop) = self.finish(session).await
        {
            done = Err(stop);
        }
        session.client.transactions.mode = original_mode;
        session.client.ddl.filling = None;
        if !succeeded(&done) {
            session.branches.rollback_all().await;
            DdlExecutor::of(session)
                .discard_pending_table(&mut self.job)
                .await;
        }
        done
    }

    fn effect(&self) -> Effect {
        Effect::put_indexed_table(&self.table, &self.index_tables)
    }

    async fn finish(&self, session: &mut Session) -> Result<(), ExecError> {
        // Commit even with autocommit off: the table and its rows appear together.
        control::commit_all(session).await?;
        let mut executor = DdlExecutor::of(session);
        let now = executor.worker.shared.meta.watch().borrow().clone();
        let has_it = |id| self.job.shards.iter().any(|(shard, _)| shard == id);
        let needs_it = |id: &&_| {
            now.shard_has(**id, Capability::NativeSql)
                || self.table.placement == Placement::Reference
        };
        let mut all = now.shards.keys().chain(now.joining.keys()).filter(needs_it);
        if !matches!(self.table.placement, Placement::Single(_)) && !all.all(has_it) {
            // A shard was added in the meantime and does not have the table.
            return Err(DdlError::JobCancelled.into());
        }
        executor.finish_job(&self.job, self.effect()).await
    }
}
