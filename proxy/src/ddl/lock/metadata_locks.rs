//! Locks tables on all shards before DROP, TRUNCATE or RENAME starts on any of them. Otherwise a transaction
//! that uses the tables could see one shard changed and another unchanged.

use crate::ddl::job::progress::ActiveJob;
use crate::ddl::job::shard_execution::{CancelOn, ShardResponse};
use crate::ddl::{DdlConnection, DdlExecutor, LockedTables};
use crate::session::cancellation::StatementCanceller;
use crate::session::{ExecError, err_packet};
use catalog::job::Effect;
use catalog::{ShardId, TableName};
use errors::DdlError;
use errors::number::{
    ER_LOCK_DEADLOCK, ER_LOCK_WAIT_TIMEOUT, ER_QUERY_INTERRUPTED, ER_QUERY_TIMEOUT,
    ER_STATEMENT_TIMEOUT,
};
use futures_util::future::{join_all, try_join_all};
use router::plan::ddl::steps::JobStep;
use shard::{ServerConn, ShardError};
use stats::evidence::METADATA_LOCK;
use std::pin::pin;
use std::time::Duration;
use supervisor::Backoff;
use tokio::time::Instant;

/// Error codes of a lock wait that timed out or was interrupted. After any other error the DDL proceeds
/// without the lock: the user may lack the privilege, or the table is missing or corrupt on that shard.
const WAIT_ABORTED_CODES: [u16; 5] = [
    ER_LOCK_WAIT_TIMEOUT,
    ER_LOCK_DEADLOCK,
    ER_QUERY_INTERRUPTED,
    ER_STATEMENT_TIMEOUT,
    ER_QUERY_TIMEOUT,
];
/// The timeout of the first locking attempt. Attempts are short because shards that are already locked block
/// other sessions, and a transaction that uses the table on one shard may be waiting on another.
const FIRST_WAIT: Duration = Duration::from_millis(100);
/// The maximum timeout of a locking attempt.
const WAIT_MAX: Duration = Duration::from_secs(1);
/// The pause between locking attempts.
const PAUSE: Duration = Duration::from_millis(100);

/// What NOWAIT waits for. Background work also locks tables briefly, and a slow shard looks like a lock wait.
pub(crate) const LOCK_WAIT_MIN: Duration = Duration::from_secs(1);

/// How often to poll whether the DDL statement is queued for the metadata lock.
const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// How long a RENAME may wait for its tables on the first shard after they were unlocked for it.
const RENAME_WAIT_S: u32 = 3;

impl DdlExecutor<'_> {
    /// Runs TRUNCATE TABLE or DROP TABLE for one table, with the table locked on all its shards.
    pub(crate) async fn step_with_locks(
        &mut self,
        step: JobStep,
        effect: Effect,
    ) -> Result<(), ExecError> {
        let JobStep {
            objects,
            shards,
            sql,
        } = step;
        let tables = objects.clone();
        let mut job = self.start_job(&sql, objects, &shards).await?;
        self.lock_for_job(&job, &tables, &shards, DdlConnection::LockHolder)
            .await?;
        let done = self.run_job(&mut job, &sql).await;
        self.table_locks.clear();
        done?;
        if let (Effect::Nothing, [truncated]) = (&effect, &tables[..]) {
            // Emptying its index tables would lose the entries of new rows, so they are replaced.
            Box::pin(self.drop_indexes(&job, truncated, |_| true)).await?;
            Box::pin(self.reset_exhausted_sequence(&job, truncated)).await?;
        }
        self.finish_job(&job, effect).await
    }

    /// Waits until no statement is using the table on these shards.
    pub(crate) async fn wait_until_unused(
        &mut self,
        table: &TableName,
        shards: &[ShardId],
    ) -> Result<(), ShardError> {
        // The session's own LOCK TABLES already guarantees that.
        if self.is_under_locks() {
            return Ok(());
        }
        let groups = [vec![table.clone()]];
        let limit = self.lock_wait_timeout();
        let locked = self
            .lock_with_retries(&groups, shards, DdlConnection::LockHolder, limit)
            .await;
        self.table_locks.clear();
        locked
    }

    async fn abandon_after_lock_error(&mut self, job: &ActiveJob, why: ShardError) -> ExecError {
        self.table_locks.clear();
        let ended = self.abandon_unless_begun(job).await;
        ended.err().unwrap_or(why.into())
    }

    /// Locks the job's tables on all shards, or abandons the job.
    pub(crate) async fn lock_for_job(
        &mut self,
        job: &ActiveJob,
        tables: &[TableName],
        shards: &[ShardId],
        runs_on: DdlConnection,
    ) -> Result<(), ExecError> {
        // This would wait for the session's own locks.
        if shards.len() < 2 || self.is_under_locks() {
            return Ok(());
        }
        // The server locks tables that are related by foreign keys together, whichever one is requested.
        let has_keys = |t: &TableName| {
            let known = self.find(t);
            known.is_some_and(|t| !t.definition.foreign_keys.is_empty())
        };
        let is_separate = runs_on == DdlConnection::Separate;
        let groups: Vec<Vec<TableName>> = if is_separate && !tables.iter().any(has_keys) {
            tables.iter().map(|t| vec![t.clone()]).collect()
        } else {
            vec![tables.to_vec()]
        };
        let timeout = self.lock_wait_timeout();
        match self
            .lock_with_retries(&groups, shards, runs_on, timeout)
            .await
        {
            Ok(()) => Ok(()),
            Err(why) => Err(self.abandon_after_lock_error(job, why).await),
        }
    }

    /// Prepares a statement with NOWAIT, which cannot queue behind the proxy's own locks. Abandons the job if
    /// a table is in use on any shard.
    pub(crate) async fn check_unused_for_job(
        &mut self,
        job: &ActiveJob,
        tables: &[TableName],
        shards: &[ShardId],
    ) -> Result<(), ExecError> {
        if self.is_under_locks() {
            return Ok(());
        }
        let groups = [tables.to_vec()];
        let locked =
            self.lock_with_retries(&groups, shards, DdlConnection::LockHolder, LOCK_WAIT_MIN);
        if let Err(why) = locked.await {
            return Err(self.abandon_after_lock_error(job, why).await);
        }
        self.table_locks.clear();
        self.lock_retries_until = Some(Instant::now() + LOCK_WAIT_MIN);
        Ok(())
    }

    /// Returns true if no transaction uses the tables on these shards after at most `wait`. The locks that
    /// show it are released at once.
    pub(crate) async fn are_unused(
        &mut self,
        tables: &[TableName],
        shards: &[ShardId],
        wait: Duration,
    ) -> Result<bool, ShardError> {
        let blocked = self
            .try_lock_all(&[tables.to_vec()], shards, DdlConnection::LockHolder, wait)
            .await;
        self.table_locks.clear();
        Ok(blocked?.is_none())
    }

    async fn lock_with_retries(
        &mut self,
        groups: &[Vec<TableName>],
        shards: &[ShardId],
        runs_on: DdlConnection,
        timeout: Duration,
    ) -> Result<(), ShardError> {
        let mut retries = Backoff::fixed(PAUSE).within(timeout);
        // The lock wait grows, so that longer transactions can finish.
        let mut waits = Backoff::doubling(FIRST_WAIT, WAIT_MAX);
        let _shown = self.client.info.show_wait(METADATA_LOCK, None);
        while let Some(shard) = self
            .try_lock_all(groups, shards, runs_on, waits.next_pause())
            .await?
        {
            if !retries.wait().await {
                let shard = self.worker.catalog().shard_name(shard).to_string();
                let err = err_packet(&DdlError::MetadataLockTimeout.into());
                return Err(ShardError::Server { shard, err });
            }
        }
        Ok(())
    }

    /// Locks the tables on all shards concurrently. If a shard times out, releases all locks and returns it.
    async fn try_lock_all(
        &mut self,
        groups: &[Vec<TableName>],
        shards: &[ShardId],
        runs_on: DdlConnection,
        wait: Duration,
    ) -> Result<Option<ShardId>, ShardError> {
        let executor = &*self;
        let mut connecting = Vec::new();
        for (shard, tables) in shards
            .iter()
            .flat_map(|s| groups.iter().map(move |g| (s, g)))
        {
            if let Some(login) = self.statement_login(*shard) {
                let login = login?;
                connecting.push(async move {
                    let conn = executor.connect_for_ddl(&login).await;
                    conn.map(|conn| LockedTables {
                        shard: *shard,
                        conn,
                        login,
                        tables: tables.clone(),
                        runs_on,
                    })
                });
            }
        }
        let all = try_join_all(connecting).await?;
        let locking = all.into_iter().map(async |mut lock| {
            let login = lock.login.clone();
            let thread_id = lock.conn.thread_id;
            let ending = StatementCanceller::with_client(login.clone(), thread_id);
            let locked = ending.wait(
                self.io,
                &self.client.info,
                lock.conn.lock_tables(&lock.tables),
            );
            match tokio::time::timeout(wait, locked).await {
                Ok(locked) => (lock, Some(locked)),
                Err(_) => {
                    // Otherwise the server keeps waiting on behalf of the closed connection.
                    let _ = shard::kill_query(&login, thread_id).await;
                    (lock, None)
                }
            }
        });
        let mut locked = Vec::new();
        let mut timed_out = None;
        for (lock, done) in join_all(locking).await {
            match done {
                Some(Ok(_)) => locked.push(lock),
                Some(Err(ShardError::Server { err, .. })) if err.code == ER_LOCK_WAIT_TIMEOUT => {
                    timed_out = Some(lock.shard);
                }
                Some(Err(ShardError::Server { err, .. }))
                    if !WAIT_ABORTED_CODES.contains(&err.code) => {}
                Some(Err(e)) => return Err(e),
                None => timed_out = Some(lock.shard),
            }
        }
        if timed_out.is_none() {
            self.table_locks = locked;
        }
        Ok(timed_out)
    }

    /// Runs a statement that is not allowed under LOCK TABLES. Each table is unlocked once the statement is
    /// queued for it, in the server's locking order, so that no other statement can get in between.
    pub(crate) async fn run_with_lock_handover(
        &mut self,
        first: LockedTables,
        sql: &str,
        cancel_on: CancelOn,
    ) -> ShardResponse {
        let shard = first.shard;
        let login = first.login.clone();
        let mut locks = vec![first];
        while let Some(more) = self.take_table_lock(shard) {
            locks.push(more);
        }
        locks.sort_by(|a, b| a.tables.cmp(&b.tables));
        let mut conn = self.connect_for_ddl(&login).await?;
        let thread_id = conn.thread_id;
        if matches!(cancel_on, CancelOn::DisconnectOrKill) {
            // Nothing is applied yet, and only the server can tell for sure that the statement gave up.
            let limit = format!("lock_wait_timeout = {RENAME_WAIT_S}");
            conn.set_session(&limit).await?;
        }
        let mut ddl = pin!(self.run_on_connection(&mut conn, &login, sql, cancel_on));
        let unlock = async {
            for mut lock in locks {
                wait_until_queued(&mut lock.conn, thread_id).await;
                // A lost connection has released its locks too.
                let _ = lock.conn.unlock_tables().await;
            }
        };
        tokio::select! {
            biased;
            response = ddl.as_mut() => response,
            () = unlock => ddl.await,
        }
    }

    pub(crate) fn needs_lock_handover(&self) -> bool {
        self.table_locks
            .iter()
            .any(|lock| lock.runs_on == DdlConnection::Separate)
    }

    pub(crate) fn take_table_lock(&mut self, shard: ShardId) -> Option<LockedTables> {
        let at = self.table_locks.iter().position(|h| h.shard == shard)?;
        Some(self.table_locks.swap_remove(at))
    }
}

/// Waits briefly until the connection `thread_id` is waiting for a metadata lock.
async fn wait_until_queued(conn: &mut ServerConn, thread_id: u32) {
    let mut retries = Backoff::fixed(POLL_INTERVAL).within(FIRST_WAIT);
    // Sleep first: the statement may not have noticed the previous unlock yet.
    while retries.wait().await {
        if conn.waits_for_table(thread_id).await.unwrap_or(true) {
            return;
        }
    }
}
