//! FLUSH TABLES WITH READ LOCK, under which a snapshot matches a position of the change stream.
//!
//! The commit lock cannot hold writes that bypass the proxies, such as those of events. UNLOCK TABLES
//! therefore fails unless the stream still ends where it did.

use super::commit::commit_all;
use super::cut;
use crate::exec::Run;
use crate::session::client_state::ReadLock;
use crate::session::{ExecError, ExecResult, Session};
use errors::{AdminError, TransactionError};
use std::time::Duration;
use stream::store::StreamPosition;
use tokio::time::{Instant, timeout_at};

/// How long a statement waits for the stream to catch up while writes go on.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(10);

/// Takes the lock, waiting up to `wait` for long writes and other holders.
pub(crate) async fn lock(session: &mut Session, wait: Duration, run: Run<'_>) -> ExecResult {
    if run.catalog.stream.is_none() {
        let what = "FLUSH".to_string();
        return Err(AdminError::ServerAdministration { what }.into());
    }
    if session.branches.locked().next().is_some() {
        return Err(TransactionError::ReadLockUnderLockTables.into());
    }
    commit_all(session).await?;
    if session.client.read_lock.is_none() {
        // Held commits keep their connections, and may leave none for the snapshot.
        cut::acquire(session, &run.catalog.shard_ids()).await?;
        let lock = acquire(session, wait).await?;
        session.client.read_lock = Some(Box::new(lock));
        session.client.seeds_consumer = true;
        pin_branches(session, true);
    }
    Ok(session.ok(run.more))
}

async fn acquire(session: &Session, wait: Duration) -> Result<ReadLock, ExecError> {
    // Writes must not wait for a stream that lags.
    stream_end(session).await?;
    let locking = session.worker.cuts.lock_commits(wait);
    let commits = session.cancellable(locking).await?.map_err(|error| {
        let why = error.to_string();
        TransactionError::SnapshotUnavailable { why }
    })?;
    let end = catch_up(session, commits.expires).await?;
    Ok(ReadLock { commits, end })
}

/// Releases the session's lock, if any. Fails if it has not held all writes.
pub(crate) async fn unlock(session: &mut Session) -> Result<(), ExecError> {
    let Some(lock) = session.client.read_lock.take() else {
        return Ok(());
    };
    pin_branches(session, false);
    let end = catch_up(session, lock.commits.expires).await;
    let why = match lock.commits.release().await {
        Err(error) => error.to_string(),
        Ok(()) if end? == lock.end => return Ok(()),
        Ok(()) => "an event, a job or a direct client of a shard has changed data".to_string(),
    };
    Err(TransactionError::ReadLockLost { why }.into())
}

fn pin_branches(session: &mut Session, is_pinned: bool) {
    for branch in session.branches.iter_mut() {
        branch.pins.read_lock = is_pinned;
    }
}

/// Returns an end of the stream that follows every acknowledged commit; under the lock, the exact one.
pub(crate) async fn stream_end(session: &Session) -> Result<StreamPosition, ExecError> {
    if let Some(lock) = &session.client.read_lock {
        return Ok(lock.end);
    }
    catch_up(session, Instant::now() + CATCH_UP_TIMEOUT).await
}

async fn catch_up(session: &Session, deadline: Instant) -> Result<StreamPosition, ExecError> {
    let catalog = session.worker.shared.catalog();
    let end = stream::catch_up::end(&session.worker.shared.directory, &catalog);
    let why = match session.cancellable(timeout_at(deadline, end)).await? {
        Ok(Ok(end)) => return Ok(end),
        Ok(Err(error)) => error.to_string(),
        Err(_) => "it has not caught up with the shards in time".to_string(),
    };
    Err(TransactionError::StreamEndUnknown { why }.into())
}
