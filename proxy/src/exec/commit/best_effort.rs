//! Mode `best_effort`, and COMMIT of one branch: all are sent COMMIT at once.

use crate::metrics::count;
use crate::registry::Kill;
use crate::session::branch::Branch;
use crate::session::transaction::Transaction;
use crate::session::waiting::{Ending, unless_gone};
use crate::session::{Session, Stop};
use catalog::ShardId;
use errors::TransactionError;
use shard::ShardError;
use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;
use txn::best_effort::{BranchResult, Outcome as Verdict, judge};

/// Commits the branches.
pub(super) async fn run(s: &mut Session, branches: &mut [Branch]) -> Result<(), Stop> {
    let several = branches.len() > 1;
    let _passing = match several {
        true => Some(s.worker.shared.commits.pass().await),
        false => None,
    };
    let (worker, io, info) = (&s.worker, &s.io, &s.client.info);
    // The one server of a transaction is asked to end its COMMIT, and says what became of it.
    let ending = match branches {
        [one] => {
            let login = one.lease.login();
            let thread_id = one.lease.conn().ok().map(|c| c.thread_id);
            thread_id.map(|id| Ending::with_kill(login, id))
        }
        _ => None,
    };
    let mut results = Vec::new();
    let ended = {
        // Pinned here once: it would be copied on its way through each of these.
        let round = pin!(commit_round(branches, &mut results));
        match ending {
            Some(ending) => unless_gone(worker, io, info, ending.waits(io, info, round)).await,
            None => unless_gone(worker, io, info, round).await,
        }
    };
    if s.client.info.kill_state() != Kill::No {
        // A KILL that is still on its way must not meet the next session's statement.
        for branch in branches.iter_mut() {
            let keeps = !branch.pins.is_empty() && !branch.lease.is_dirty();
            match branch.conn() {
                Ok(conn) if keeps => drop(conn.take_late_kill().await),
                _ => branch.lease.discard(),
            }
        }
    }
    for branch in branches.iter_mut().skip(results.len()) {
        results.push((branch.shard, committed_by_now(branch).await));
    }
    if let Err(Stop::Gone) = ended {
        return Err(Stop::Gone);
    }
    client_result(s, &results)
}

/// Turns the responses of the branches into the client's result, and updates the commit metrics.
fn client_result(s: &Session, results: &[(ShardId, BranchResult)]) -> Result<(), Stop> {
    if let [(shard, BranchResult::Unknown(cause))] = results {
        let shard = s.worker.catalog().shard_name(*shard).to_string();
        let cause = cause.clone();
        return Err(TransactionError::OutcomeUnknown { shard, cause }.into());
    }
    let metrics = &s.worker.shared.metrics;
    match judge(results) {
        Verdict::Committed => {
            if results.len() > 1 {
                count(&metrics.commits);
            }
            Ok(())
        }
        Verdict::RolledBack(cause) => Err(TransactionError::CommitRefused { cause }.into()),
        Verdict::PartiallyCommitted {
            committed,
            refused,
            unknown,
        } => {
            let catalog = s.worker.catalog();
            let names = |list: &[ShardId]| list.iter().map(|s| catalog.shard_name(*s)).collect();
            let error = TransactionError::PartiallyCommitted {
                committed: names(&committed),
                refused: names(&refused),
                unknown: names(&unknown),
            };
            count(&metrics.commits_partial);
            tracing::error!(%error, "a transaction is partially committed");
            Err(error.into())
        }
    }
}

/// Before several branches commit, each shard says that it is there: one that died since its last
/// statement then costs the transaction, not its atomicity. It narrows the window, no more.
pub(super) async fn check_branches_live(s: &mut Session) -> Result<(), Stop> {
    let open = s.branches.iter_mut().filter(|b| b.open);
    let mut branches: Vec<&mut Branch> = open.collect();
    if branches.len() < 2 {
        return Ok(());
    }
    let mut asked = Vec::new();
    for branch in &mut branches {
        asked.push(match branch.clean() {
            Ok(conn) => conn.send_ping().await.is_ok(),
            Err(_) => false,
        });
    }
    let mut lost = false;
    for (branch, asked) in branches.iter_mut().zip(asked) {
        lost |= match branch.conn() {
            Ok(conn) if asked => conn.pong().await.is_err(),
            _ => true,
        };
    }
    if lost {
        s.branches.transaction = Transaction::Aborted;
    }
    s.branches.check_aborted().await
}

/// Sends COMMIT to every branch, then reads the answers into `results`: all are on their way at once.
async fn commit_round(branches: &mut [Branch], results: &mut Vec<(ShardId, BranchResult)>) {
    let mut early: Vec<Option<BranchResult>> = Vec::new();
    for branch in branches.iter_mut() {
        let sent = match branch.clean() {
            Ok(conn) => conn.send_commit().await,
            Err(e) => Err(e),
        };
        early.push(sent.err().map(unknown));
    }
    for (branch, early) in branches.iter_mut().zip(early) {
        let result = match early {
            Some(result) => result,
            None => committed(branch).await,
        };
        results.push((branch.shard, result));
    }
}

fn unknown(e: ShardError) -> BranchResult {
    BranchResult::Unknown(e.to_string())
}

/// What a branch answers to COMMIT.
async fn committed(branch: &mut Branch) -> BranchResult {
    match branch.lease.conn() {
        Err(e) => unknown(e),
        Ok(conn) => match conn.committed().await {
            Err(e) => unknown(e),
            Ok(Err(err)) => BranchResult::Refused(err.message),
            Ok(Ok(())) => BranchResult::Committed,
        },
    }
}

/// The same of one that nobody waits for any longer: the client left, or was killed. What has not answered
/// by now may have committed or not.
async fn committed_by_now(branch: &mut Branch) -> BranchResult {
    let mut answer = pin!(committed(branch));
    let now = poll_fn(|cx| {
        Poll::Ready(match answer.as_mut().poll(cx) {
            Poll::Ready(result) => Some(result),
            Poll::Pending => None,
        })
    });
    let late = || BranchResult::Unknown("the session was ended before it answered".to_string());
    now.await.unwrap_or_else(late)
}
