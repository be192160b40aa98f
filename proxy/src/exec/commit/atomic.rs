//! Modes `xa` and `compensating`: drives [`txn::commit`] over the branches' connections.

use super::provisional;
use crate::metrics::count;
use crate::session::branch::Branch;
use crate::session::waiting::{unless_ended, unless_gone};
use crate::session::{Session, Stop};
use catalog::ShardId;
use errors::TransactionError;
use shard::{CallStep, ServerConn, ShardError};
use std::time::{Duration, Instant};
use txn::commit::{BranchAnswer, Commit, CommitStep, CommitVerdict};
use txn::recovery::Decision;
use txn::{Gid, Xid};

/// Between two attempts to reach a home shard that was lost.
const ASK_AGAIN: Duration = Duration::from_millis(100);
/// Between two attempts to commit a branch whose server has not noticed yet that its connection is lost.
const COMMIT_AGAIN: Duration = Duration::from_millis(10);

/// What a round sends to each of its branches.
#[derive(Clone, Copy)]
enum Request {
    Prepare,
    Decide(Gid),
    Commit,
    RollBack,
}

impl Request {
    fn step(self) -> CallStep {
        match self {
            Request::Prepare => CallStep::Prepare,
            Request::Decide(_) => CallStep::Decide,
            Request::Commit => CallStep::Commit,
            Request::RollBack => CallStep::RollBack,
        }
    }
}

/// Commits the branches, all or none. False if some may be left to recovery.
pub(super) async fn run(s: &mut Session, gid: Gid, branches: &mut [Branch]) -> Result<bool, Stop> {
    let home = gid.home();
    let state = |b: &Branch| txn::commit::Branch {
        shard: b.shard,
        wrote: b.wrote,
    };
    let others = branches.iter().filter(|b| b.shard != home).map(state);
    let at_home = branches.iter().find(|b| b.shard == home).map(state);
    // It was lost, and the transaction with it.
    let at_home = at_home.ok_or(TransactionError::LostBranch)?;
    let (mut commit, mut step) = Commit::begin(at_home, others.collect());
    // Snapshots of all shards are taken while no commit is `passing`.
    let (mut ended, mut passing) = (None, None);
    // Branches that have committed before home, and are undone if it does not follow.
    let (mut provisional, mut undone) = (Vec::new(), Ok(()));
    let began = Instant::now();
    let verdict = loop {
        let (mut list, request) = match step {
            CommitStep::Done(verdict) => break verdict,
            CommitStep::Prepare(list) => {
                provisional = provisional::kept(branches, &list);
                if !provisional.is_empty() {
                    passing = Some(s.worker.shared.commits.pass().await);
                }
                (list, Request::Prepare)
            }
            CommitStep::Decide => {
                if passing.is_none() {
                    passing = Some(s.worker.shared.commits.pass().await);
                }
                (vec![home], Request::Decide(gid))
            }
            CommitStep::CommitAlone(list) | CommitStep::Commit(list) => (list, Request::Commit),
            CommitStep::RollBack(list) => (list, Request::RollBack),
            CommitStep::Ask => {
                if !provisional.is_empty() {
                    // Recovery locks their rows for as long as home is away.
                    s.worker.shared.recovery.hurry(gid);
                }
                step = Box::pin(ask(s, gid, &mut commit, began, ended.is_some())).await;
                continue;
            }
        };
        if matches!(request, Request::Commit | Request::RollBack) {
            list.retain(|shard| !provisional.contains(shard));
        }
        let (answers, ended_now) = round(s, branches, &list, request).await;
        ended = ended.or(ended_now);
        match request {
            Request::Prepare => {
                provisional = provisional::committed(branches, provisional, &answers);
            }
            Request::RollBack => undone = Box::pin(provisional::undo(s, gid, &provisional)).await,
            Request::Decide(_) | Request::Commit => {}
        }
        step = commit.next(&answers);
    };
    if let CommitVerdict::Committed { late } = &verdict
        && !late.is_empty()
    {
        Box::pin(commit_late(s, gid, late, branches)).await;
    }
    drop(passing);
    s.branches.calls.begin_step(CallStep::Statement);
    if matches!(verdict, CommitVerdict::Committed { .. }) {
        provisional::forget(s, gid, branches);
    }
    let is_whole = matches!(&verdict, CommitVerdict::Committed { late } if late.is_empty());
    conclude(s, gid, verdict, (ended, undone)).map(|()| is_whole)
}

/// What follows when the answer of home to a COMMIT that `began` then was lost.
async fn ask(
    s: &mut Session,
    gid: Gid,
    commit: &mut Commit,
    began: Instant,
    is_ended: bool,
) -> CommitStep {
    let answer = match is_ended {
        false => ask_home(s, gid).await,
        true => BranchAnswer::Lost(ENDED.to_string()),
    };
    // While this proxy was held up, others may have completed the transaction and forgotten its decision:
    // then home says "aborted" too, now or to whoever asks later. Branches that still wait are left to
    // recovery, as theirs is kept.
    let may_be_forgotten = began.elapsed() > s.worker.shared.transactions.decisions_relied_on();
    if matches!(answer, BranchAnswer::Aborted | BranchAnswer::Lost(_)) && may_be_forgotten {
        let why = "its answer was lost, and the decision may be forgotten by now \
                   (transactions.decisions_kept_s); the other shards end as it did";
        let (shard, why) = (gid.home(), why.to_string());
        return CommitStep::Done(CommitVerdict::Unknown { shard, why });
    }
    commit.next(&[(gid.home(), answer)])
}

/// Time for a server to close a lost connection. An XA COMMIT that meets MariaDB in the middle of that is
/// answered with OK and commits nothing (docs/reference/mysql-compatibility.md). This makes it rare, not impossible.
const CLOSING: Duration = Duration::from_millis(100);

/// Commits prepared branches whose connections were lost over other ones, so that a client who gets OK reads
/// what it wrote. A shard that is down or cannot be reached is left to recovery.
async fn commit_late(s: &Session, gid: Gid, late: &[ShardId], branches: &[Branch]) {
    let prepared = branches
        .iter()
        .filter(|b| b.wrote && late.contains(&b.shard));
    let worker = &s.worker;
    let commit = async |shard| -> Result<(), ShardError> {
        let (catalog, known) = (worker.catalog(), worker.shared.shards());
        if known
            .get(catalog.shard_name(shard))
            .is_some_and(|h| h.health.is_down())
        {
            return Ok(());
        }
        tokio::time::sleep(CLOSING).await;
        let mut conn = worker.own_conn(&catalog, shard).await?;
        while !txn::driver::commit_prepared(&mut conn, Xid { gid, shard }).await? {
            tokio::time::sleep(COMMIT_AGAIN).await;
        }
        Ok(())
    };
    let all = async {
        for branch in prepared {
            if let Err(error) = commit(branch.shard).await {
                tracing::debug!(%gid, %error, "a branch was not committed over another connection");
            }
        }
    };
    let bounded = tokio::time::timeout(worker.shared.transactions.decision_wait(), all);
    // Whatever ends the wait, the transaction is committed and recovery does the rest.
    let _ = unless_gone(worker, &s.io, &s.client.info, bounded).await;
}

const ENDED: &str = "the session was ended before it answered";

/// Sends the request to each branch of the list. Those that have not answered when the session ends count as
/// lost.
async fn round(
    s: &Session,
    branches: &mut [Branch],
    list: &[ShardId],
    request: Request,
) -> (Vec<(ShardId, BranchAnswer)>, Option<Stop>) {
    s.branches.calls.begin_step(request.step());
    let mut answers = Vec::new();
    let asked = all_at_once(branches, list, request, &mut answers);
    let (worker, io, info) = (&s.worker, &s.io, &s.client.info);
    let waited = match request {
        Request::Prepare => unless_ended(worker, io, info, asked).await,
        // What is decided cannot be taken back any more.
        _ => unless_gone(worker, io, info, asked).await,
    };
    let missing = list.iter().skip(answers.len());
    let missing: Vec<_> = missing
        .map(|shard| (*shard, BranchAnswer::Lost(ENDED.to_string())))
        .collect();
    answers.extend(missing);
    (answers, waited.err())
}

/// Sends the request to each branch of the list, then reads the answers: all are on their way at once.
async fn all_at_once(
    branches: &mut [Branch],
    list: &[ShardId],
    request: Request,
    answers: &mut Vec<(ShardId, BranchAnswer)>,
) {
    let mut sent = Vec::new();
    for shard in list {
        let branch = branches.iter_mut().find(|b| b.shard == *shard);
        sent.push(match branch.map(Branch::clean) {
            // Its server has closed it: the request can have done nothing, which is worth knowing.
            Some(Ok(conn)) if conn.is_stale() => {
                Err(BranchAnswer::Refused(conn.lost().to_string()))
            }
            Some(Ok(conn)) => {
                let sent = send(conn, request).await;
                sent.map_err(|e| BranchAnswer::Lost(e.to_string()))
            }
            Some(Err(e)) => Err(BranchAnswer::Refused(e.to_string())),
            None => Err(BranchAnswer::Refused(ENDED.to_string())),
        });
    }
    for (shard, sent) in list.iter().zip(sent) {
        let branch = branches.iter_mut().find(|b| b.shard == *shard);
        let answer = match (sent, branch.map(|b| b.lease.conn())) {
            (Ok(()), Some(Ok(conn))) => answer(conn, request).await,
            (Ok(()), _) => BranchAnswer::Lost(ENDED.to_string()),
            (Err(answer), _) => answer,
        };
        answers.push((*shard, answer));
    }
}

async fn send(conn: &mut ServerConn, request: Request) -> Result<(), ShardError> {
    match request {
        Request::Prepare => conn.send_prepare().await,
        Request::Decide(gid) => conn.send_decision(&gid.to_string()).await,
        Request::Commit => conn.send_commit().await,
        Request::RollBack => conn.send_rollback().await,
    }
}

async fn answer(conn: &mut ServerConn, request: Request) -> BranchAnswer {
    let done = match request {
        Request::Prepare => conn.prepared().await,
        Request::RollBack => conn.rolled_back().await,
        Request::Decide(_) | Request::Commit => match (conn.committed().await, request) {
            (Ok(Ok(())), _) => Ok(()),
            // The decision was sent with it, and may be there.
            (Ok(Err(err)), Request::Decide(_)) => return BranchAnswer::Lost(err.message),
            (Ok(Err(err)), _) => return BranchAnswer::Refused(err.message),
            (Err(e), _) => Err(e),
        },
    };
    match done {
        Ok(()) => BranchAnswer::Done,
        // What went ahead was refused, so that the request did not run.
        Err(ShardError::Server { err, .. }) => BranchAnswer::Refused(err.message),
        Err(e) => BranchAnswer::Lost(e.to_string()),
    }
}

/// Asks home over another connection whether it has committed, for as long as the configuration says.
async fn ask_home(s: &mut Session, gid: Gid) -> BranchAnswer {
    let worker = s.worker.clone();
    let (limit, began) = (worker.shared.transactions.decision_wait(), Instant::now());
    let asking = async {
        loop {
            let home = worker.own_conn(&worker.catalog(), gid.home()).await;
            let asked = match home {
                Ok(mut home) => txn::driver::ask(&mut home, gid).await,
                Err(e) => Err(e),
            };
            match asked {
                Ok(Decision::Committed) => return BranchAnswer::Committed,
                Ok(Decision::Aborted) => return BranchAnswer::Aborted,
                Err(why) if began.elapsed() >= limit => return BranchAnswer::Lost(why.to_string()),
                Err(_) => tokio::time::sleep(ASK_AGAIN).await,
            }
        }
    };
    let asked = unless_gone(&s.worker, &s.io, &s.client.info, asking).await;
    asked.unwrap_or_else(|_| BranchAnswer::Lost(ENDED.to_string()))
}

/// What the client is told, and what recovery has to do.
fn conclude(
    s: &Session,
    gid: Gid,
    verdict: CommitVerdict,
    (ended, undone): (Option<Stop>, Result<(), String>),
) -> Result<(), Stop> {
    let shared = &s.worker.shared;
    let error = match verdict {
        CommitVerdict::Committed { late } => {
            count(&shared.metrics.commits);
            if !late.is_empty() {
                tracing::warn!(%gid, "a branch of a committed transaction is left to recovery");
                shared.recovery.hurry(gid);
            }
            // It is done, whoever wanted it ended.
            return match ended {
                Some(Stop::Gone) => Err(Stop::Gone),
                _ => Ok(()),
            };
        }
        CommitVerdict::RolledBack(cause) => {
            count(&shared.metrics.commits_refused);
            shared.recovery.hurry(gid);
            match undone {
                Ok(()) => TransactionError::RolledBack { cause },
                Err(why) => {
                    let gid = gid.to_string();
                    TransactionError::NotUndoneYet { gid, cause, why }
                }
            }
        }
        CommitVerdict::InDoubt(cause) => {
            count(&shared.metrics.commits_in_doubt);
            shared.recovery.hurry(gid);
            let gid = gid.to_string();
            tracing::warn!(
                gid,
                cause,
                "a transaction is in doubt until its home shard answers"
            );
            TransactionError::InDoubt { gid, cause }
        }
        CommitVerdict::Unknown { shard, why: cause } => {
            let shard = s.worker.catalog().shard_name(shard).to_string();
            TransactionError::OutcomeUnknown { shard, cause }
        }
    };
    match ended {
        Some(Stop::Gone) => Err(Stop::Gone),
        _ => Err(error.into()),
    }
}
