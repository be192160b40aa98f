//! Starts the snapshots of a session's branches at a cut (docs/decisions/consistent-reads.md).

use crate::exec::session_state::isolation::isolation_level;
use crate::session::branches::Branches;
use crate::session::cancellation::cancellable;
use crate::session::settings::UserVariables;
use crate::session::transaction::{OpenTransaction, Transaction};
use crate::session::{ExecError, Session};
use catalog::ShardId;
use errors::TransactionError;
use shard::{Begin, Isolation, NextTransaction};
use std::time::Duration;
use supervisor::{Backoff, Retries};
use txn::cut::{CutError, CutScope, CutWindow};

/// The initial delay between attempts, doubled after each.
const RETRY_DELAY_MIN: Duration = Duration::from_millis(2);
/// The maximum delay between attempts.
const RETRY_DELAY_MAX: Duration = Duration::from_millis(100);

/// A transaction that has no branch yet.
#[derive(Clone)]
pub(super) struct Unbegun {
    pub open: OpenTransaction,
    pub next: Option<NextTransaction>,
}

impl Unbegun {
    /// Returns the session's transaction, or the one that its next statement opens under autocommit=0.
    pub(super) fn of(branches: &Branches) -> Self {
        let open = branches.transaction.open().cloned();
        Self {
            open: open.unwrap_or_else(|| OpenTransaction::by(Begin::default())),
            next: branches.next.clone(),
        }
    }

    pub(super) fn install(self, branches: &mut Branches) {
        branches.transaction = Transaction::Open(self.open);
        branches.next = self.next;
    }
}

fn retries(session: &Session) -> Retries {
    let timeout = session.worker.shared.transactions.snapshot_wait();
    Backoff::doubling(RETRY_DELAY_MIN, RETRY_DELAY_MAX).within(timeout)
}

/// Makes `transaction` the session's, with a snapshot of each shard at one cut. If no cut can be had, the
/// session stays as it was: clients do not take error 1205 to end their transaction.
pub(super) async fn begin_at_cut(
    session: &mut Session,
    transaction: &Unbegun,
    scope: &CutScope,
) -> Result<(), ExecError> {
    // Without a transaction, connections are acquired but no branch is begun.
    let previous = std::mem::take(&mut session.branches.transaction);
    let next = session.branches.next.take();
    if std::mem::take(&mut session.branches.has_used_no_table) && session.branches.is_begun() {
        // A branch cannot get its snapshot after it has begun, and these have nothing to lose.
        session.branches.rollback_all().await;
    }
    let mut retries = retries(session);
    let error = loop {
        let failed = match attempt(session, transaction, scope).await {
            Ok(Ok(())) => {
                if isolation_level(session) == Isolation::RepeatableRead {
                    session.branches.reads.note_cut(&scope.shards);
                }
                return Ok(());
            }
            Ok(Err(why)) => Ok(why),
            Err(error) => Err(error),
        };
        session.branches.rollback_all().await;
        session.branches.release_idle();
        let delay = match (failed, retries.next_pause()) {
            (Ok(_), Some(delay)) => delay,
            (Ok(why), None) => break unavailable(why),
            (Err(error), _) => break error,
        };
        if let Err(error) = session.cancellable(tokio::time::sleep(delay)).await {
            break error;
        }
    };
    session.branches.transaction = previous;
    session.branches.next = next;
    Err(error)
}

/// Makes one attempt. The inner error is the reason to retry.
async fn attempt(
    session: &mut Session,
    transaction: &Unbegun,
    scope: &CutScope,
) -> Result<Result<(), CutError>, ExecError> {
    // Commits must not wait for the pools.
    acquire(session, &scope.shards).await?;
    let cuts = session.worker.cuts.clone();
    let window = match scope.shards.len() {
        0 | 1 => None,
        _ => match session.cancellable(cuts.open(scope)).await? {
            Ok(window) => Some(window),
            Err(why) => return Ok(Err(why)),
        },
    };
    let mut with_snapshot = transaction.clone();
    with_snapshot.open.begin.snapshot = true;
    with_snapshot.install(&mut session.branches);
    acquire(session, &scope.shards).await?;
    begin_branches(&mut session.branches).await?;
    if let Some(open) = session.branches.transaction.open_mut() {
        // Branches on other shards begin as usual.
        open.begin = transaction.open.begin;
    }
    match window {
        Some(window) => session.cancellable(window.close()).await,
        None => Ok(Ok(())),
    }
}

/// Starts the snapshots of a transaction that may hold locks. They cannot be started twice, so any failure
/// rolls the transaction back.
pub(super) async fn continue_at_cut(
    session: &mut Session,
    scope: &CutScope,
) -> Result<(), ExecError> {
    // The cut would wait for an undo that waits for the transaction's locks.
    session.validate_reads().await?;
    if let Err(error) = start_snapshots(session, scope).await {
        if !session.branches.in_transaction() {
            return Err(error);
        }
        session.branches.rollback_all().await;
        let cause = error.into_message()?;
        return Err(TransactionError::RolledBack { cause }.into());
    }
    session.branches.reads.note_cut(&scope.shards);
    Ok(())
}

async fn start_snapshots(session: &mut Session, scope: &CutScope) -> Result<(), ExecError> {
    session.branches.transaction.open_explicitly();
    let begun = Vec::from_iter(session.branches.iter().filter(|b| b.open).map(|b| b.shard));
    let set_snapshot = |session: &mut Session, snapshot| {
        if let Some(open) = session.branches.transaction.open_mut() {
            open.begin.snapshot = snapshot;
        }
    };
    set_snapshot(session, true);
    let window = hold_commits(session, scope).await?;
    set_snapshot(session, false);
    for shard in begun {
        session.branches.held(shard)?.conn()?.plan_snapshot();
    }
    begin_branches(&mut session.branches).await?;
    session
        .cancellable(window.close())
        .await?
        .map_err(unavailable)
}

/// Acquires the session's connections, and then holds the commits of `scope` until the window is closed.
pub(super) async fn hold_commits(
    session: &mut Session,
    scope: &CutScope,
) -> Result<CutWindow, ExecError> {
    acquire(session, &scope.shards).await?;
    let mut retries = retries(session);
    let opening = async {
        loop {
            let window = session.worker.cuts.open(scope).await;
            if window.is_ok() || !retries.wait().await {
                return window;
            }
        }
    };
    session.cancellable(opening).await?.map_err(unavailable)
}

/// Returns the client's error for a cut that has failed.
pub(super) fn unavailable(why: CutError) -> ExecError {
    let why = why.to_string();
    TransactionError::SnapshotUnavailable { why }.into()
}

/// Leases the session's connections for a snapshot of the shards.
pub(super) async fn acquire(session: &mut Session, shards: &[ShardId]) -> Result<(), ExecError> {
    // A snapshot locks nothing, even if the statement that needs it will.
    let mut write_set = session.client.statement.write_set.get_mut().clone();
    write_set.locks_reads = false;
    let session = &mut **session.with_write_set(write_set);
    let worker = &session.worker;
    let client = &session.client;
    let branches = &mut session.branches;
    let acquiring = async {
        branches.warm_pools(worker, client, shards).await;
        for shard in shards {
            branches
                .acquire_to_read(worker, client, *shard, UserVariables::Unused)
                .await?;
        }
        Ok(())
    };
    cancellable(worker, &session.io, &client.info, acquiring).await?
}

/// Sends the planned start of every branch, in parallel.
async fn begin_branches(branches: &mut Branches) -> Result<(), ExecError> {
    for branch in branches.iter_mut().filter(|b| b.open) {
        branch.conn()?.send_planned().await?;
    }
    for branch in branches.iter_mut().filter(|b| b.open) {
        branch.conn()?.confirm().await?;
    }
    Ok(())
}
