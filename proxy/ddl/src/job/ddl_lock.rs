//! The DDL lock: only one session at a time may change an object's schema. Other sessions wait, as for a
//! metadata lock, and then restart their statement, because the table they planned for may have changed.
//!
//! The lock is a named lock on a shard. It is released when the session ends or when a fenced proxy's
//! accounts are dropped, so a job whose lock is free has no session running it.

use crate::context::DdlContext;
use crate::failure::{DdlFailure, DdlResult};
use catalog::{Catalog, Job, JobId, JobState, ShardId, TableName};
use errors::MetadataError;
use shard::account::AccountId;
use shard::{Login, ServerConn, ShardError};
use std::rc::Rc;
use std::time::Duration;
use tokio::time::Instant;

/// The timeout of one GET_LOCK call, in seconds. A killed session is noticed between calls.
const GET_LOCK_TIMEOUT_S: u64 = 1;
/// The pause before a statement restarts.
const RESTART_PAUSE: Duration = Duration::from_millis(10);
/// DDL can take days while the lock's connection is idle, so use the server's maximum of one year.
const IDLE_TIMEOUT_SETTING: &str = "wait_timeout = 31536000";

/// A conflict that makes a DDL statement restart.
#[derive(Debug, Clone)]
pub enum DdlConflict {
    /// Another session holds the DDL lock on the objects.
    Locked {
        /// The shard on which the lock is held.
        shard: ShardId,
        /// The lock's name.
        lock: String,
        /// The locked object, for error messages.
        object: String,
    },
    /// The objects have changed since the statement was planned.
    Changed,
}

/// A held DDL lock: the connection that owns the named lock.
#[derive(Default)]
pub(crate) struct DdlLock(Option<(Login, ServerConn)>);

impl DdlLock {
    /// Takes the lock for `objects` on a shard, or returns who has it.
    pub(crate) async fn try_acquire(
        cx: &DdlContext<'_>,
        objects: &[TableName],
        shard: Option<ShardId>,
    ) -> DdlResult<Result<Self, DdlConflict>> {
        let Some(shard) = shard else {
            return Ok(Ok(Self::default()));
        };
        let lock = lock_name(&cx.initial_catalog, objects);
        let request = async {
            let login = own_login(cx, shard)?;
            let mut conn = match cx.host.take_idle(&login) {
                Some(conn) => conn,
                None => {
                    let mut conn = connect_own(cx, shard).await?;
                    conn.set_session(IDLE_TIMEOUT_SETTING).await?;
                    conn
                }
            };
            Ok::<_, ShardError>(conn.get_lock(&lock, 0).await?.then_some((login, conn)))
        };
        let taken = cx.interruptible(request).await??;
        let object = display_name(objects);
        let conflict = DdlConflict::Locked {
            shard,
            lock,
            object,
        };
        Ok(taken.map(|conn| Self(Some(conn))).ok_or(conflict))
    }

    /// Takes the lock, and waits for its holder for at most `limit`.
    pub(crate) async fn acquire(
        cx: &DdlContext<'_>,
        objects: &[TableName],
        shard: Option<ShardId>,
        limit: Duration,
    ) -> DdlResult<Self> {
        let deadline = Instant::now() + limit;
        loop {
            match Self::try_acquire(cx, objects, shard).await? {
                Ok(lock) => return Ok(lock),
                Err(conflict) => wait_for_conflict(cx, &conflict, deadline).await?,
            }
        }
    }

    pub(crate) async fn release(&mut self, cx: &DdlContext<'_>) {
        // On failure, the server releases the lock when the connection closes.
        if let Some((login, mut conn)) = self.0.take()
            && conn.release_locks().await.is_ok()
        {
            cx.host.put_idle(&login, conn);
        }
    }
}

/// The name of the DDL lock for these objects. Clients cannot guess it.
fn lock_name(catalog: &Catalog, objects: &[TableName]) -> String {
    let names = objects.iter().map(TableName::to_string);
    let all = names.collect::<Vec<_>>().join(",").to_lowercase();
    format!("ddl {} {all}", catalog.cluster)
}

/// Returns the shard that has a job's DDL lock.
pub(crate) fn lock_shard(job: &Job) -> Option<ShardId> {
    job.progress().first().map(|(shard, _)| *shard)
}

fn display_name(objects: &[TableName]) -> String {
    let object = objects.first();
    object.map_or_else(String::new, TableName::object_name)
}

/// Makes the statement restart after `conflict` if it has changed nothing yet, and returns its error.
pub(crate) fn restart(
    cx: &DdlContext<'_>,
    conflict: DdlConflict,
    objects: &[TableName],
) -> DdlFailure {
    let mut report = cx.report();
    report.conflict = report.changed.is_empty().then_some(conflict);
    let object = display_name(objects);
    MetadataError::DdlLockTimeout { object }.into()
}

/// Returns the login of the proxy's own account, which is dropped when the proxy is fenced.
fn own_login(cx: &DdlContext<'_>, shard: ShardId) -> Result<Login, ShardError> {
    Ok(cx.host.login(shard)?.with_account(AccountId::OWN))
}

async fn connect_own(cx: &DdlContext<'_>, shard: ShardId) -> Result<ServerConn, ShardError> {
    let login = own_login(cx, shard)?;
    ServerConn::connect(&login, cx.requester.class, Rc::default(), 1).await
}

/// Returns what to wait for while `job` is in the way; `None` if nobody is running it. `own` are the objects
/// and the shard of the lock that the caller holds.
pub(crate) async fn conflict_with(
    cx: &DdlContext<'_>,
    job: JobId,
    own: Option<(&[TableName], ShardId)>,
) -> Option<DdlConflict> {
    let catalog = cx.latest_catalog();
    // A running index job holds no DDL lock, and ends by itself.
    let is_building = |job: &&Job| job.is_index_job() && job.state != JobState::Paused;
    let Some(job) = catalog.jobs.get(&job).filter(|job| !is_building(job)) else {
        return Some(DdlConflict::Changed);
    };
    // The job runner is about to take the lock.
    let is_rolling_back = job
        .plan_state()
        .is_some_and(|s| s.position.failure.is_some());
    let ends_soon = job.state != JobState::Paused
        && (is_rolling_back || job.partition_job().is_some() && job.state == JobState::Background);
    let otherwise = ends_soon.then_some(DdlConflict::Changed);
    let Some(shard) = lock_shard(job).filter(|shard| own != Some((&job.objects[..], *shard)))
    else {
        return otherwise;
    };
    let lock = lock_name(&catalog, &job.objects);
    let request = async { connect_own(cx, shard).await?.is_lock_taken(&lock).await };
    if !request.await.unwrap_or(false) {
        return otherwise;
    }
    let object = display_name(&job.objects);
    Some(DdlConflict::Locked {
        shard,
        lock,
        object,
    })
}

/// Waits until a conflict is over, and loads the latest catalog, so that the statement can restart.
///
/// # Errors
/// Fails at `deadline`, or if the statement is interrupted.
pub async fn wait_for_conflict(
    cx: &DdlContext<'_>,
    conflict: &DdlConflict,
    deadline: Instant,
) -> Result<(), DdlFailure> {
    let (is_over, object) = match conflict {
        DdlConflict::Changed => {
            // The catalog update may still be on its way to this proxy.
            cx.interruptible(tokio::time::sleep(RESTART_PAUSE)).await?;
            (Instant::now() < deadline, "the object")
        }
        // The lock holder may be waiting for this session's LOCK TABLES.
        DdlConflict::Locked { object, .. } if cx.requester.is_under_locks => (false, &**object),
        DdlConflict::Locked {
            shard,
            lock,
            object,
        } => {
            let _shown = cx.client.show_wait("schema change");
            let waited = cx.interruptible(wait_for_lock(cx, *shard, lock, deadline));
            (waited.await??, &**object)
        }
    };
    cx.latest_catalog();
    if is_over {
        return Ok(());
    }
    let object = object.to_string();
    Err(MetadataError::DdlLockTimeout { object }.into())
}

async fn wait_for_lock(
    cx: &DdlContext<'_>,
    shard: ShardId,
    lock: &str,
    deadline: Instant,
) -> Result<bool, ShardError> {
    let mut conn = connect_own(cx, shard).await?;
    while Instant::now() < deadline {
        if conn.get_lock(lock, GET_LOCK_TIMEOUT_S).await? {
            conn.release_locks().await?;
            return Ok(true);
        }
    }
    Ok(false)
}
