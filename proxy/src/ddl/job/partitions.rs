//! Runs a partition job (see [`catalog::partition_job`]). Every step is idempotent, so a resumed job
//! repeats its current stage.

mod expiry;

use super::ownership::message;
use super::progress::{ActiveJob, is_transient};
use crate::config::DDL_TIMEOUT;
use crate::ddl::DdlExecutor;
use crate::ddl::lock::ddl_lock::DdlLock;
use crate::session::{ExecError, Session};
use catalog::definition::RowAccess;
use catalog::partition_job::{PartitionChange, PartitionCommand, PartitionStage};
use catalog::{Command, JobId, JobKind, JobOrigin, JobState, NewJob, NewJobKind};
use catalog::{ShardId, ShardProgress, Table, TableName};
use errors::{DdlError, ErrorClass, PartitionError};
use expiry::{ExpiringRows, LOCK_CODES};
use futures_util::future::try_join_all;
use schema::partition::plan::{PartitionPlan, affected_rows, child_tables};
use schema::partition::rows;
use shard::{ServerConn, ShardError};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use supervisor::Backoff;
use txn::undo::provisional_deletes::{PresenceScope, RowPresence, row_presence};

/// The pause before a statement is retried.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// How a partition job has ended.
pub(crate) enum PartitionOutcome {
    /// The change is complete.
    Applied,
    /// The rows are deleted, but the partitions remain because this table of the group uses them.
    Emptied(TableName),
    /// Nothing has changed, because this table has rows that would have to move.
    InUse(TableName),
}

impl PartitionOutcome {
    /// The error for [`Self::InUse`], where no resharding job can be started instead.
    pub(crate) fn in_use_error(table: &TableName, other: &TableName) -> ExecError {
        let why = format!("{other} has rows that would have to move; run the statement again");
        let table = table.to_string();
        PartitionError::UnsupportedPartitionChange { table, why }.into()
    }
}

/// Continues a partition job in a session of the job runner.
pub(crate) async fn resume(session: &mut Session, job: &catalog::Job) -> Result<(), ExecError> {
    session.client.ddl.background_job = Some(job.id);
    let outcome = DdlExecutor::of(session)
        .resume_partition_job(job.id)
        .await?;
    match (outcome, job.objects.first()) {
        (PartitionOutcome::InUse(other), Some(table)) => {
            Err(PartitionOutcome::in_use_error(table, &other))
        }
        _ => Ok(()),
    }
}

impl DdlExecutor<'_> {
    /// Starts a partition job and runs it to its end.
    pub(crate) async fn start_partition_job(
        &mut self,
        plan: &PartitionPlan,
        statement: &str,
    ) -> Result<PartitionOutcome, ExecError> {
        let objects = &plan.objects;
        let shards = plan.shards();
        let lock = self.acquire_ddl_lock(objects, shards.first()).await?;
        self.worker.drop_fences_for_partitions(plan).await;
        let origin = JobOrigin {
            is_automatic: true,
            ..JobOrigin::clone(&self.job_origin(statement))
        };
        let job = NewJob {
            database: self.client.database.name().map(str::to_string),
            objects: objects.clone(),
            shards: shards.clone(),
            kind: NewJobKind::Ddl(statement.to_string()),
            owner: (self.worker.shared.incarnation)(),
            origin: Arc::new(origin),
        };
        let task = plan.task.clone();
        let state = JobState::Foreground;
        let start = Command::Partition(PartitionCommand::Start { job, task, state });
        let catalog = self.propose_job(start, objects, shards.first()).await?;
        let ours = catalog.jobs.values().find(|job| job.objects == *objects);
        self.run_partition_job(ours.ok_or(DdlError::JobCancelled)?.id, lock)
            .await
    }

    /// Continues an existing partition job.
    pub(crate) async fn resume_partition_job(
        &mut self,
        id: JobId,
    ) -> Result<PartitionOutcome, ExecError> {
        let catalog = self.worker.catalog();
        let job = catalog.jobs.get(&id).ok_or(DdlError::JobCancelled)?;
        let first = job.progress().first().map(|(shard, _)| *shard);
        let lock = self.acquire_ddl_lock(&job.objects, first.as_ref()).await?;
        self.attach(id, (self.worker.shared.incarnation)()).await?;
        self.run_partition_job(id, lock).await
    }

    async fn run_partition_job(
        &mut self,
        id: JobId,
        lock: DdlLock,
    ) -> Result<PartitionOutcome, ExecError> {
        let catalog = self.worker.catalog();
        let owner = (self.worker.shared.incarnation)();
        let known = catalog.jobs.get(&id).ok_or(DdlError::JobCancelled)?;
        let (JobKind::Ddl(ddl), Some(task)) = (&known.kind, known.partition_job()) else {
            return Err(DdlError::JobCancelled.into());
        };
        let mut job = ActiveJob::new(id, owner, ddl.shards.clone(), known.objects.clone(), lock);
        job.cancel_watch = Some(self.watch_job(id, owner));
        match Box::pin(self.run_stages(&mut job, &task.change, task.stage)).await {
            Ok(outcome) => Ok(outcome),
            Err(error) => Err(self.partition_job_failed(&job, error).await),
        }
    }

    async fn run_stages(
        &mut self,
        job: &mut ActiveJob,
        change: &PartitionChange,
        stage: PartitionStage,
    ) -> Result<PartitionOutcome, ExecError> {
        let mut outcome = PartitionOutcome::Applied;
        if stage == PartitionStage::Emptying {
            // From here on, no statement adds a row behind the fence.
            self.await_epoch(self.worker.catalog().epoch, &job.objects)
                .await?;
            if !change.emptied.is_empty() {
                self.empty_partitions(job, change).await?;
            }
            if change.changes_rule() {
                outcome = self.publish_if_unused(job, change).await?;
            }
        }
        if matches!(outcome, PartitionOutcome::InUse(_)) {
            self.abandon_job(job).await?;
            self.client.ddl.lease = None;
            return Ok(outcome);
        }
        // A proxy with the old partitions would not read the rows that the fence still keeps out.
        self.await_epoch(self.worker.catalog().epoch, &[]).await?;
        let finish = Command::Partition(PartitionCommand::Finish(job.id));
        let epoch = self.propose(job.as_owner(finish)).await?.epoch;
        self.client.ddl.lease = None;
        self.await_propagation(epoch).await;
        job.ddl_lock.release().await;
        Ok(outcome)
    }

    /// Abandons a job that has deleted nothing, and leaves any other to the job runner if a later attempt may
    /// succeed. Returns the client's error.
    async fn partition_job_failed(&mut self, job: &ActiveJob, error: ExecError) -> ExecError {
        let state = self
            .worker
            .shared
            .catalog()
            .jobs
            .get(&job.id)
            .map(|job| job.state);
        if state != Some(JobState::Foreground) {
            return error;
        }
        if !job.may_have_begun() && self.abandon_job(job).await.is_ok() {
            self.client.ddl.lease = None;
            return error;
        }
        let continues = match &error {
            ExecError::Error(e) => {
                matches!(e.class(), ErrorClass::Unavailable | ErrorClass::Aborted)
            }
            ExecError::Server(err) => is_transient(err),
            ExecError::Gone => true,
        };
        let job = job.id.0;
        let progress = message(&error);
        if continues {
            DdlError::JobInterrupted { job, progress }.into()
        } else {
            DdlError::JobPartiallyApplied { job, progress }.into()
        }
    }

    /// Deletes the rows of the job's first table from the emptied partitions.
    async fn empty_partitions(
        &mut self,
        job: &mut ActiveJob,
        change: &PartitionChange,
    ) -> Result<(), ExecError> {
        let catalog = self.worker.catalog();
        let table = job
            .objects
            .first()
            .and_then(|name| catalog.tables.get(name));
        let table = table.ok_or(DdlError::JobCancelled)?;
        for child in child_tables(&catalog, table) {
            if self.has_affected_rows(child, change).await? {
                let table = table.name.to_string();
                let child = child.name.to_string();
                let remedy = "truncate the partition in that table first";
                return Err(PartitionError::PartitionReferenced {
                    table,
                    child,
                    remedy,
                }
                .into());
            }
        }
        let affected = affected_rows(table, change);
        let name = format!("partition job {} {}", catalog.cluster, job.id.0);
        let each = affected
            .keys()
            .map(|shard| self.connect_to_delete(*shard, table, &name));
        let mut conns = try_join_all(each).await?;
        let position = |shard: &ShardId| job.shards.iter().position(|(s, _)| s == shard);
        let positions: Option<Vec<_>> = affected.keys().map(position).collect();
        let positions = positions.ok_or(DdlError::JobCancelled)?;
        for at in &positions {
            // This proves that this proxy owns the job, after any former owner's connection has ended. So
            // nothing is deleted after a later owner has lifted the fence.
            let deleting = job.sent(*at, "deleting rows");
            self.record_progress(job, *at, deleting).await?;
        }
        let engine = self.expiry_engine(job.id, affected.keys().copied().collect());
        let each = affected.iter().zip(&mut conns);
        let each = each.map(|((shard, condition), conn)| {
            let rows = ExpiringRows {
                job: job.id,
                table,
                shard: *shard,
                condition,
            };
            self.delete_rows(&engine, conn, rows)
        });
        if let Err(error) = self
            .cancellable(try_join_all(each))
            .await
            .and_then(|done| done)
        {
            for (shard, conn) in affected.keys().zip(&conns) {
                self.kill_statement(*shard, conn.thread_id).await;
            }
            return Err(error);
        }
        for at in positions {
            self.record_progress(job, at, ShardProgress::Done).await?;
        }
        Ok(())
    }

    /// Opens the only connection that deletes the job's rows on a shard: it holds the named lock `name`.
    async fn connect_to_delete(
        &self,
        shard: ShardId,
        table: &Table,
        name: &str,
    ) -> Result<ServerConn, ExecError> {
        let mut conn = self.connect_for_rows(shard).await?;
        if rows::is_system_versioned(&mut conn, &table.name).await? {
            let why = "it is system-versioned, and would keep the rows as history".to_string();
            let table = table.name.to_string();
            return Err(PartitionError::UnsupportedPartitionChange { table, why }.into());
        }
        self.retry_on_locks(async || Ok(conn.get_lock(name, 1).await?.then_some(())))
            .await?;
        Ok(conn)
    }

    /// Stops a DELETE that the server would otherwise complete after a cancellation has lifted the fence.
    async fn kill_statement(&self, shard: ShardId, thread_id: u32) {
        let pooled = || Some(self.worker.pool(shard).ok()?.login.clone());
        if let Some(login) = self.management_login(shard).or_else(pooled) {
            let kill = shard::kill_query(&login, thread_id);
            // A later attempt waits for the connection's named lock instead.
            let _ = tokio::time::timeout(DDL_TIMEOUT, kill).await;
        }
    }

    /// Returns true if a trigger inserts into the table. The fence does not stop it while the trigger's own
    /// table has rows in the partition.
    fn is_written_by_trigger(&self, table: &TableName) -> bool {
        let catalog = self.worker.catalog();
        let mut statements = catalog
            .triggers_using(table)
            .flat_map(|(_, t)| t.statements());
        statements.any(|s| s.table == table.table && s.access == RowAccess::Adds)
    }

    /// Publishes the new partitions, unless a table has rows that they would not find.
    async fn publish_if_unused(
        &mut self,
        job: &ActiveJob,
        change: &PartitionChange,
    ) -> Result<PartitionOutcome, ExecError> {
        let is_drop = !change.emptied.is_empty();
        let mut user = None;
        // A trigger may write a table after its search, but not once its own table was found empty.
        let again = job.objects.iter().filter(|t| self.is_written_by_trigger(t));
        let tables = job.objects.iter().skip(usize::from(is_drop)).chain(again);
        for table in Vec::from_iter(tables.filter_map(|name| self.find(name))) {
            if !table.is_view() && self.has_affected_rows(&table, change).await? {
                user = Some(table.name.clone());
                break;
            }
        }
        match user.or(self
            .worker
            .shared
            .catalog()
            .other_group_member(&job.objects))
        {
            Some(table) if is_drop => Ok(PartitionOutcome::Emptied(table)),
            Some(table) => Ok(PartitionOutcome::InUse(table)),
            None => {
                let publish = Command::Partition(PartitionCommand::Publish(job.id));
                self.propose(job.as_owner(publish)).await?;
                Ok(PartitionOutcome::Applied)
            }
        }
    }

    /// Returns true if a fenced table has rows that the change affects, once their writers have ended.
    async fn has_affected_rows(
        &self,
        table: &Table,
        change: &PartitionChange,
    ) -> Result<bool, ExecError> {
        for (shard, condition) in affected_rows(table, change) {
            let mut conn = self.connect_for_rows(shard).await?;
            let name = &table.name;
            let locking = async || {
                rows::has_rows(&mut conn, name, &condition, rows::RowRead::Locking)
                    .await
                    .map(Some)
            };
            if self.retry_on_locks(locking).await?
                || self.has_settled_rows(&mut conn, name, &condition).await?
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Searches a snapshot, once no undo can restore a row. A locking statement misses such rows, and those
    /// whose primary key changes while it scans.
    async fn has_settled_rows(
        &self,
        conn: &mut ServerConn,
        table: &TableName,
        condition: &str,
    ) -> Result<bool, ExecError> {
        let search =
            async || match row_presence(conn, table, &[], condition, PresenceScope::UndoLog).await?
            {
                RowPresence::InDoubt => Ok(None),
                _ => rows::has_rows(conn, table, condition, rows::RowRead::Snapshot)
                    .await
                    .map(Some),
            };
        self.retry_on_locks(search).await
    }

    /// Returns one of the plan's tables that has committed rows which `conditions` selects.
    pub(crate) async fn any_table_with_rows(
        &self,
        plan: &PartitionPlan,
        conditions: fn(&Table, &PartitionChange) -> BTreeMap<ShardId, String>,
    ) -> Result<Option<TableName>, ExecError> {
        let tables = plan.objects.iter().filter_map(|name| self.find(name));
        for table in tables.filter(|table| !table.is_view()) {
            for (shard, condition) in conditions(&table, &plan.task.change) {
                let mut conn = self.connect_for_rows(shard).await?;
                let search = async || {
                    rows::has_rows(&mut conn, &table.name, &condition, rows::RowRead::Snapshot)
                        .await
                        .map(Some)
                };
                if self.retry_on_locks(search).await? {
                    return Ok(Some(table.name.clone()));
                }
            }
        }
        Ok(None)
    }

    /// Connects with the management account: DROP PARTITION does not need the DELETE privilege.
    async fn connect_for_rows(&self, shard: ShardId) -> Result<ServerConn, ShardError> {
        let mut conn = self.connect_privileged(shard).await?;
        rows::init_session(&mut conn).await?;
        Ok(conn)
    }

    /// Calls `attempt` until it returns a value, for at most the session's `lock_wait_timeout`.
    async fn retry_on_locks<T>(
        &self,
        mut attempt: impl AsyncFnMut() -> Result<Option<T>, ShardError>,
    ) -> Result<T, ExecError> {
        let mut retries = Backoff::fixed(RETRY_PAUSE).within(self.lock_wait_timeout());
        loop {
            match self.cancellable(attempt()).await? {
                Ok(Some(value)) => return Ok(value),
                Ok(None) => {}
                Err(ShardError::Server { err, .. }) if LOCK_CODES.contains(&err.code) => {}
                Err(error) => return Err(error.into()),
            }
            if !retries.wait().await {
                return Err(PartitionError::PartitionLockTimeout.into());
            }
        }
    }
}
