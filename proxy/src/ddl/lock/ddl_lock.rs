//! The DDL lock: only one session at a time may change an object's schema. Other sessions wait, as for a
//! metadata lock, and then restart their statement, because the table they planned for may have changed.
//!
//! The lock is a named lock on a shard. It is released when the session ends or when a fenced proxy's
//! accounts are dropped, so a job whose lock is free has no session running it.

use crate::ddl::DdlExecutor;
use crate::exec::Run;
use crate::session::ddl_state::DdlConflict;
use crate::session::{ExecError, Session};
use catalog::{Catalog, Job, JobId, JobState, Rejected, ShardId, TableName};
use errors::MetadataError;
use meta_client::MetaError;
use router::analyze::create_select::is_filling;
use shard::account::AccountId;
use shard::{ServerConn, ShardError};
use std::cell::Cell;
use std::time::Duration;
use tokio::time::Instant;

/// The timeout of one GET_LOCK call, in seconds. A killed session is noticed between calls.
const GET_LOCK_TIMEOUT_S: u64 = 1;
/// The pause before a statement restarts.
const RESTART_PAUSE: Duration = Duration::from_millis(10);
/// DDL can take days while the lock's connection is idle, so use the server's maximum of one year.
const IDLE_TIMEOUT_SETTING: &str = "wait_timeout = 31536000";

/// A held DDL lock: the connection that owns the named lock.
#[derive(Default)]
pub(crate) struct DdlLock(Cell<Option<ServerConn>>);

impl DdlLock {
    /// Releases the lock.
    pub(crate) async fn release(&self) {
        if let Some(mut conn) = self.0.take() {
            // On failure, the server releases the lock when the connection closes.
            let _ = conn.release_locks().await;
        }
    }
}

/// The name of the DDL lock for these objects. Clients cannot guess it.
fn lock_name(catalog: &Catalog, objects: &[TableName]) -> String {
    let names = objects.iter().map(TableName::to_string);
    let all = names.collect::<Vec<_>>().join(",").to_lowercase();
    format!("ddl {} {all}", catalog.cluster)
}

fn display_name(objects: &[TableName]) -> String {
    let object = objects.first();
    object.map_or_else(String::new, TableName::object_name)
}

fn lock_timeout(object: String) -> ExecError {
    MetadataError::DdlLockTimeout { object }.into()
}

/// Returns true if an object differs between two catalogs.
fn has_changed(before: &Catalog, now: &Catalog, object: &TableName) -> bool {
    if object.table.is_empty() {
        before.databases.get(&object.database) != now.databases.get(&object.database)
    } else {
        before.tables.get(object) != now.tables.get(object)
    }
}

impl DdlExecutor<'_> {
    /// Acquires the DDL lock for `objects`. If the statement must first wait or restart, fails and leaves the
    /// reason in the session's DDL state.
    pub(crate) async fn acquire_ddl_lock(
        &mut self,
        objects: &[TableName],
        shard: Option<&ShardId>,
    ) -> Result<DdlLock, ExecError> {
        let Some(&shard) = shard else {
            return Ok(DdlLock::default());
        };
        let lock = lock_name(&self.initial_catalog, objects);
        let deadline = Instant::now() + self.lock_wait_timeout();
        let conn = loop {
            let request = self.try_get_lock(shard, &lock);
            let request = self.cancellable(request);
            if let Some(conn) = request.await?? {
                break conn;
            }
            let object = display_name(objects);
            let conflict = DdlConflict::Locked {
                shard,
                lock: lock.clone(),
                object,
            };
            if self.client.ddl.changed.is_empty() {
                self.client.ddl.conflict = Some(conflict);
                return Err(lock_timeout(display_name(objects)));
            }
            self.wait_for(&conflict, deadline).await?;
        };
        if self.is_plan_stale(objects) {
            // A partially applied statement can neither restart nor continue with a stale plan.
            let can_restart = self.client.ddl.changed.is_empty();
            self.client.ddl.conflict = can_restart.then_some(DdlConflict::Changed);
            return Err(lock_timeout(display_name(objects)));
        }
        Ok(DdlLock(Cell::new(Some(conn))))
    }

    /// Returns true if other sessions have changed any of `objects` since the statement was planned. Also
    /// updates the worker to the latest catalog.
    fn is_plan_stale(&self, objects: &[TableName]) -> bool {
        let now = self.worker.shared.meta.watch().borrow().clone();
        let own = &self.client.ddl.changed;
        let mut others = objects.iter().filter(|o| !own.contains(o));
        let is_stale = others.any(|o| has_changed(&self.initial_catalog, &now, o));
        self.worker.set_catalog(now);
        is_stale
    }

    /// Tries to take the named lock. Returns the connection that holds it, or `None` if it is in use.
    async fn try_get_lock(
        &self,
        shard: ShardId,
        lock: &str,
    ) -> Result<Option<ServerConn>, ShardError> {
        let mut conn = self.connect_own(shard).await?;
        conn.set_session(IDLE_TIMEOUT_SETTING).await?;
        Ok(conn.get_lock(lock, 0).await?.then_some(conn))
    }

    /// Connects with the proxy's own account, which is dropped when the proxy is fenced.
    async fn connect_own(&self, shard: ShardId) -> Result<ServerConn, ShardError> {
        let login = self.worker.pool(shard)?.login.with_account(AccountId::OWN);
        ServerConn::connect(&login, self.client.class, self.worker.fresh.clone(), 1).await
    }

    /// Records a conflict if a session is running the blocking `job`. The caller holds the DDL lock for
    /// `objects` on `lock_shard`.
    pub(crate) async fn record_conflict(
        &mut self,
        job: JobId,
        objects: &[TableName],
        lock_shard: Option<&ShardId>,
    ) {
        let catalog = self.worker.shared.meta.watch().borrow().clone();
        // A running index job holds no DDL lock, and ends by itself.
        let is_building = |job: &&Job| job.is_index_job() && job.state != JobState::Paused;
        let Some(job) = catalog.jobs.get(&job).filter(|job| !is_building(job)) else {
            self.client.ddl.conflict = Some(DdlConflict::Changed);
            return;
        };
        if job.partition_job().is_some() && job.state == JobState::Background {
            // The job runner is about to take the lock.
            self.client.ddl.conflict = Some(DdlConflict::Changed);
        }
        let Some((shard, _)) = job.progress().into_iter().next() else {
            return;
        };
        // That job's lock is the one this session holds, so nobody is running it.
        if job.objects == objects && lock_shard == Some(&shard) {
            return;
        }
        let lock = lock_name(&catalog, &job.objects);
        let object = display_name(&job.objects);
        let request = async {
            let mut conn = self.connect_own(shard).await?;
            conn.is_lock_taken(&lock).await
        };
        if request.await.unwrap_or(false) {
            self.client.ddl.conflict = Some(DdlConflict::Locked {
                shard,
                lock,
                object,
            });
        }
    }

    /// Fails if a job exists for the objects. If a session is running it, the statement waits and restarts.
    pub(crate) async fn check_free(
        &mut self,
        objects: &[TableName],
        run: Run<'_>,
    ) -> Result<(), ExecError> {
        let is_free = run.catalog.check_unlocked(objects);
        if let Err(Rejected::Busy(job, ..)) = &is_free {
            self.record_conflict(JobId(*job), &[], None).await;
        }
        Ok(is_free.map_err(MetaError::from)?)
    }

    /// Waits for the session whose job blocked this one, if the statement can no longer restart. Returns true
    /// if it waited.
    pub(crate) async fn wait_for_blocking_job(
        &mut self,
        objects: &[TableName],
    ) -> Result<bool, ExecError> {
        if self.client.ddl.changed.is_empty() {
            return Ok(false);
        }
        let Some(conflict) = self.client.ddl.conflict.take() else {
            return Ok(false);
        };
        let deadline = Instant::now() + self.lock_wait_timeout();
        self.wait_for(&conflict, deadline).await?;
        if self.is_plan_stale(objects) {
            Err(lock_timeout(display_name(objects)))
        } else {
            Ok(true)
        }
    }

    /// Waits until the conflict is over, at most until `deadline`.
    async fn wait_for(&self, conflict: &DdlConflict, deadline: Instant) -> Result<(), ExecError> {
        let DdlConflict::Locked {
            shard,
            lock,
            object,
        } = conflict
        else {
            // The catalog update may still be on its way to this proxy.
            tokio::time::sleep(RESTART_PAUSE).await;
            return if Instant::now() < deadline {
                Ok(())
            } else {
                Err(lock_timeout("the object".to_string()))
            };
        };
        // The lock holder may be waiting for this session's LOCK TABLES.
        if self.is_under_locks() {
            return Err(lock_timeout(object.clone()));
        }
        let _shown = self.client.info.show_wait("schema change", None);
        let waited = async {
            let mut conn = self.connect_own(*shard).await?;
            while Instant::now() < deadline {
                if conn.get_lock(lock, GET_LOCK_TIMEOUT_S).await? {
                    conn.release_locks().await?;
                    return Ok::<_, ShardError>(true);
                }
            }
            Ok(false)
        };
        if self.cancellable(waited).await?? {
            Ok(())
        } else {
            Err(lock_timeout(object.clone()))
        }
    }
}

/// Refuses to cancel a job that a session is running.
pub(crate) async fn check_not_running(session: &mut Session, job: JobId) -> Result<(), ExecError> {
    let mut executor = DdlExecutor::of(session);
    executor.record_conflict(job, &[], None).await;
    // A statement that has just failed holds its lock until the server notices the closed connection.
    let deadline = Instant::now() + Duration::from_secs(GET_LOCK_TIMEOUT_S);
    // Do not wait if cancelling drops a table: its session may have completed the table by then.
    let catalog = executor.worker.catalog();
    let may_wait = catalog.jobs.get(&job).is_some_and(|job| !is_filling(job));
    match executor.client.ddl.conflict.take() {
        Some(DdlConflict::Locked { object, .. }) if !may_wait => Err(lock_timeout(object)),
        Some(conflict @ DdlConflict::Locked { .. }) => executor.wait_for(&conflict, deadline).await,
        _ => Ok(()),
    }
}

/// Waits for a conflict to end and loads the latest catalog, so that the statement can restart.
pub(crate) async fn wait(
    session: &mut Session,
    conflict: &DdlConflict,
    deadline: Instant,
) -> Result<(), ExecError> {
    let executor = DdlExecutor::of(session);
    executor.wait_for(conflict, deadline).await?;
    let now = executor.worker.shared.meta.watch().borrow().clone();
    executor.worker.set_catalog(now);
    Ok(())
}

/// How long the session waits for a DDL lock.
pub(crate) fn wait_timeout(session: &mut Session) -> Duration {
    DdlExecutor::of(session).lock_wait_timeout()
}
