//! One-phase commit for single-shard transactions and those that are not prepared: COMMIT is sent to all
//! branches at once, except to those that only hold locks.

use crate::metrics::count;
use crate::registry::Kill;
use crate::session::branch::{Branch, written_tables};
use crate::session::branches::Branches;
use crate::session::cancellation::{StatementCanceller, cancellable_with_grace};
use crate::session::transaction::Transaction;
use crate::session::{ExecError, Session};
use crate::worker::Worker;
use catalog::ShardId;
use errors::{NameList, TransactionError};
use futures_util::future::join_all;
use shard::ShardError;
use std::pin::pin;
use txn::commit::BranchWork;
use txn::commit_gate::CommitPermit;
use txn::one_phase::{BranchResult, Outcome as Verdict, evaluate};

pub(super) const SESSION_ENDED: &str = "the session was terminated before the shard responded";

/// Commits the branches without preparing them. Those that only hold locks end last, so that the next holder
/// sees the changes.
pub(super) async fn run(session: &mut Session, branches: &mut [Branch]) -> Result<(), ExecError> {
    let only_locks = |branch: &Branch| branch.work() == BranchWork::Locked;
    let mut boundary = branches.len();
    if branches.iter().any(|b| b.wrote) {
        branches.sort_by_key(only_locks);
        boundary = branches.partition_point(|b| !only_locks(b));
    }
    let (others, lock_holders) = branches.split_at_mut(boundary);
    let done = commit_together(session, others).await;
    if !lock_holders.is_empty() {
        // They have no changes, so their responses do not affect the outcome.
        let mut responses = Vec::new();
        let round = Box::pin(commit_round(lock_holders, &mut responses));
        let released =
            cancellable_with_grace(&session.worker, &session.io, &session.client.info, round).await;
        if released.is_err() {
            lock_holders.iter_mut().for_each(|b| b.lease.discard());
        }
    }
    done
}

async fn commit_together(session: &mut Session, branches: &mut [Branch]) -> Result<(), ExecError> {
    let _gate_permit = match branches.iter().filter(|b| b.wrote).nth(1) {
        Some(second) => {
            let permit = Box::pin(pass_gate(&session.worker, second.shard, branches)).await;
            check_connections(&session.worker, branches)?;
            permit
        }
        None => None,
    };
    let worker = &session.worker;
    let io = &session.io;
    let info = &session.client.info;
    // With a single branch, KILL is forwarded to its server, which then reports the COMMIT's outcome.
    let ending = match branches {
        [one] => {
            let login = one.lease.login();
            let thread_id = one.lease.conn().ok().map(|c| c.thread_id);
            thread_id.map(|id| StatementCanceller::with_kill(login, id))
        }
        _ => None,
    };
    let mut responses = Vec::new();
    let ended = {
        // Pin the future once here; passing it by value would copy it through each wrapper.
        let round = pin!(commit_round(branches, &mut responses));
        match ending {
            Some(ending) => {
                cancellable_with_grace(worker, io, info, ending.wait(io, info, round)).await
            }
            None => cancellable_with_grace(worker, io, info, round).await,
        }
    };
    if session.client.info.kill_state() != Kill::No {
        // A KILL that is still in flight must not hit the next session's statement.
        for branch in branches.iter_mut() {
            let is_pinned = !branch.pins.is_empty() && !branch.lease.is_dirty();
            match branch.conn() {
                Ok(conn) if is_pinned => drop(conn.absorb_late_kill().await),
                _ => branch.lease.discard(),
            }
        }
    }
    let late = || BranchResult::Unknown(SESSION_ENDED.to_string());
    let mut responses = responses.into_iter();
    let results = Vec::from_iter(branches.iter().map(|branch| {
        (
            branch.shard,
            responses.next().flatten().unwrap_or_else(late),
        )
    }));
    // A partial commit must raise its alert even if the client is gone.
    let result = client_result(session, &results);
    match ended {
        Err(ExecError::Gone) => Err(ExecError::Gone),
        _ => result,
    }
}

/// Rolls back all branches, by closing their connections, if one was lost since [`check_branches_live`].
fn check_connections(worker: &Worker, branches: &mut [Branch]) -> Result<(), ExecError> {
    let lost = branches.iter_mut().find_map(|branch| {
        let is_live = branch.idle_conn().is_ok_and(|conn| !conn.is_stale());
        (!is_live).then_some(branch.shard)
    });
    let Some(shard) = lost else {
        return Ok(());
    };
    branches.iter_mut().for_each(|b| b.lease.discard());
    count(&worker.shared.metrics.commits_refused);
    let cause = format!(
        "it lost the connection to shard {}",
        worker.catalog().shard_name(shard)
    );
    Err(TransactionError::RolledBack { cause }.into())
}

/// Waits for the consistent snapshots of the tables that the branches have changed.
async fn pass_gate(worker: &Worker, shard: ShardId, branches: &[Branch]) -> Option<CommitPermit> {
    // The gate tells commits apart by their ids, and this one has none yet.
    let gid = txn::recovery_service::new_gid(&worker.catalog(), shard)?;
    Some(
        worker
            .shared
            .commits
            .pass(gid, written_tables(branches))
            .await,
    )
}

/// Turns the responses of the branches into the client's result, and updates the commit metrics.
fn client_result(session: &Session, results: &[(ShardId, BranchResult)]) -> Result<(), ExecError> {
    let worker = &session.worker;
    if let [(shard, BranchResult::Unknown(cause))] = results {
        let shard = worker.catalog().shard_name(*shard).to_string();
        let cause = cause.clone();
        return Err(TransactionError::OutcomeUnknown { shard, cause }.into());
    }
    let metrics = &worker.shared.metrics;
    match evaluate(results) {
        Verdict::Committed => {
            if results.len() > 1 {
                count(&metrics.commits);
            }
            Ok(())
        }
        Verdict::RolledBack(cause) => Err(TransactionError::CommitFailed { cause }.into()),
        Verdict::PartiallyCommitted {
            committed,
            refused,
            unknown,
        } => {
            let catalog = worker.catalog();
            let names =
                |list: &[ShardId]| NameList::from_iter(list.iter().map(|s| catalog.shard_name(*s)));
            let id = session.client.info.id;
            worker.shared.partial_commits.record(format!(
                "session {id}: committed on {}; not committed on {}; unknown on {}",
                names(&committed),
                names(&refused),
                names(&unknown)
            ));
            let error = TransactionError::PartiallyCommitted {
                committed: names(&committed),
                refused: names(&refused),
                unknown: names(&unknown),
            };
            count(&metrics.commits_partial);
            tracing::error!(session = id, %error, "transaction was partially committed");
            Err(error.into())
        }
    }
}

/// Pings every shard before several branches commit. A shard that has died since its last statement then
/// aborts the transaction instead of breaking its atomicity. This only narrows the window.
pub(super) async fn check_branches_live(branches: &mut Branches) -> Result<(), ExecError> {
    let open = branches.iter_mut().filter(|b| b.open);
    let mut open: Vec<&mut Branch> = open.collect();
    if open.len() < 2 {
        return Ok(());
    }
    let mut pinged = Vec::new();
    for branch in &mut open {
        pinged.push(match branch.idle_conn() {
            Ok(conn) => conn.send_ping().await.is_ok(),
            Err(_) => false,
        });
    }
    let mut lost = false;
    for (branch, pinged) in open.iter_mut().zip(pinged) {
        lost |= match branch.conn() {
            Ok(conn) if pinged => conn.pong().await.is_err(),
            _ => true,
        };
    }
    if lost {
        branches.transaction = Transaction::Aborted;
    }
    branches.check_aborted().await
}

/// Commits and confirms all branches in parallel. Each result is stored in the branch's position as it
/// arrives, so that it survives a cancellation.
async fn commit_round(branches: &mut [Branch], results: &mut Vec<Option<BranchResult>>) {
    results.resize_with(branches.len(), || None);
    let committing =
        branches
            .iter_mut()
            .zip(results.iter_mut())
            .map(|(branch, result)| async move {
                *result = Some(commit_branch(branch).await.unwrap_or_else(unknown));
            });
    join_all(committing).await;
}

fn unknown(e: ShardError) -> BranchResult {
    BranchResult::Unknown(e.to_string())
}

async fn commit_branch(branch: &mut Branch) -> Result<BranchResult, ShardError> {
    let conn = branch.idle_conn()?;
    conn.send_commit().await?;
    Ok(match conn.committed().await? {
        Ok(()) => BranchResult::Committed,
        Err(err) => BranchResult::Refused(err.message),
    })
}
