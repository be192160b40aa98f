//! COMMIT: a plain commit on one shard, or the protocol of the transaction mode on several.

mod compensation;
mod key_update_announcement;
mod lock_holders;
mod one_phase;
mod two_phase;

use crate::metrics::count;
use crate::session::branch::Branch;
use crate::session::branches::Branches;
use crate::session::transaction::Transaction;
use crate::session::{ExecError, Session};
use crate::worker::Worker;
use catalog::ShardId;
use errors::TransactionError;
use peers::call::TableBits;
use shard::TransactionEnd;
use smallvec::SmallVec;
use stats::activity::SessionWait;
use txn::orphans::CommitSize;

/// Rolls back a distributed transaction that has a branch on a removed shard. Recovery no longer queries that
/// shard, so it cannot decide for the others.
async fn check_shards_in_cluster(
    worker: &Worker,
    branches: &mut Branches,
) -> Result<(), ExecError> {
    let open = branches.iter().filter(|b| b.open).map(|b| b.shard);
    let open: SmallVec<[ShardId; 4]> = open.collect();
    if open.len() < 2 {
        return Ok(());
    }
    let catalog = worker.catalog();
    let Some(removed) = open.iter().find(|o| !catalog.shards.contains_key(o)) else {
        return Ok(());
    };
    let cause = format!(
        "{} has been removed from the cluster",
        catalog.shard_name(*removed)
    );
    branches.rollback_all().await;
    Err(TransactionError::RolledBack { cause }.into())
}

/// Commits every branch and ends the transaction.
pub(crate) async fn commit_all(session: &mut Session) -> Result<(), ExecError> {
    session.client.info.position.set_wait(SessionWait::Commit);
    let committed = validate_and_commit(session).await;
    session.branches.forget_reads();
    session.client.info.position.set_wait(SessionWait::Proxy);
    committed
}

async fn validate_and_commit(session: &mut Session) -> Result<(), ExecError> {
    session.branches.check_aborted().await?;
    let writers = session.branches.iter().filter(|b| b.open && b.wrote);
    if let Some(written) = writers.map(|b| b.written).reduce(TableBits::union) {
        session.validate_reads().await?;
        let gate = &session.worker.shared.commits;
        gate.pass_single_shard(session.client.info.id, written)
            .await;
    } else {
        // Without changes, COMMIT does the same as ROLLBACK, so only its response waits.
        session.branches.start_validation(&session.worker);
    }
    commit_and_end(session).await?;
    session.validate_reads().await
}

async fn commit_and_end(session: &mut Session) -> Result<(), ExecError> {
    let _permit = if session.worker.is_streaming() {
        Box::pin(session.admit_commit()).await?
    } else {
        None
    };
    let gid = session.branches.transaction.gid();
    session.client.transactions.last_gid = gid.or(session.client.transactions.last_gid);
    let is_compensating = session.branches.transaction.is_compensating();
    let gid = gid.or_else(|| {
        // Nothing was written, so any branch can coordinate, and the id is recorded nowhere.
        let first = session
            .branches
            .iter()
            .find(|b| is_compensating && b.open)?;
        txn::recovery_service::new_gid(&session.worker.catalog(), first.shard)
    });
    let has_only_readers = session.branches.iter_mut().all(Branch::can_release);
    if gid.is_none() && !has_only_readers {
        one_phase::check_branches_live(&mut session.branches).await?;
    }
    check_shards_in_cluster(&session.worker, &mut session.branches).await?;
    lock_holders::check(&session.worker, &mut session.branches).await?;
    let moved = session.branches.transaction.open().map(|open| open.moved);
    let announced = match moved.filter(|tables| !tables.is_empty()) {
        Some(tables) => Some(
            Box::pin(key_update_announcement::announce(
                &session.worker,
                &mut session.branches,
                tables,
            ))
            .await?,
        ),
        None => None,
    };
    if has_only_readers && session.branches.iter().nth(1).is_some() {
        count(&session.worker.shared.metrics.commits);
    }
    // In the other cases, readers end in a round that the commit needs anyway.
    let writers = session
        .branches
        .iter()
        .filter(|b| b.open && b.wrote)
        .count();
    if has_only_readers || is_compensating && writers > 1 {
        session
            .branches
            .release_readers(TransactionEnd::Commit)
            .await;
    }
    session.branches.transaction = Transaction::Committing;
    let mut branches = session.branches.take_open();
    if branches.is_empty() {
        // SET TRANSACTION applied to this transaction, even if it never began.
        session.branches.next = None;
        session.branches.transaction = Transaction::Idle;
        return Ok(());
    }
    let has_participants =
        is_compensating && branches.len() > 1 || branches.iter().any(Branch::can_prepare);
    let done = match gid.filter(|_| has_participants && !has_only_readers) {
        Some(gid) => {
            let is_large = branches
                .iter_mut()
                .any(|branch| branch.conn().is_ok_and(|conn| conn.has_large_transaction()));
            let size = if is_large {
                CommitSize::Large
            } else {
                CommitSize::Small
            };
            let _own = session.worker.shared.recovery.local.begin(gid, size);
            Box::pin(two_phase::run(session, gid, &mut branches)).await
        }
        None => one_phase::run(session, &mut branches).await.map(|()| true),
    };
    session.branches.next = None;
    session.branches.transaction = Transaction::Idle;
    for branch in branches {
        session.branches.keep_if_pinned(branch);
    }
    if let (Some(announced), Ok(true)) = (announced, &done) {
        announced.end(&session.worker);
    }
    done.map(drop)
}
