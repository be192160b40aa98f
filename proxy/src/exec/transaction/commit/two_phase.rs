//! Two-phase commit for the `xa` and `compensating` modes: drives [`txn::commit`] over the branches'
//! connections.

use super::one_phase::SESSION_ENDED;
use super::{compensation, lock_holders};
use crate::metrics::count;
use crate::session::branch::{Branch, written_tables};
use crate::session::cancellation::{cancellable, cancellable_with_grace};
use crate::session::{ExecError, Session};
use crate::worker::Worker;
use catalog::ShardId;
use errors::TransactionError;
use futures_util::future::join_all;
use futures_util::stream::{FuturesUnordered, StreamExt};
use peers::call::TableBits;
use shard::commands::stream_markers::CommitMarkers;
use shard::{CallStep, Decision, ServerConn, ShardError};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use supervisor::Backoff;
use txn::commit::{BranchResponse, Commit, CommitStep, CommitVerdict, Preparation};
use txn::{Gid, Xid};

/// Delay between attempts to reach a lost coordinator shard.
const COORDINATOR_RETRY: Duration = Duration::from_millis(100);
/// Delay between attempts to commit a branch whose server has not yet noticed that its connection is lost.
const COMMIT_RETRY: Duration = Duration::from_millis(10);

/// The request that one round of the protocol sends to each of its branches.
#[derive(Clone, Copy)]
enum CommitRequest<'m> {
    Prepare(Option<&'m CommitMarkers>),
    Confirm,
    Decide(Gid, Option<&'m CommitMarkers>),
    Commit,
    RollBack,
}

impl CommitRequest<'_> {
    fn step(self) -> CallStep {
        match self {
            CommitRequest::Prepare(_) | CommitRequest::Confirm => CallStep::Prepare,
            CommitRequest::Decide(..) => CallStep::Decide,
            CommitRequest::Commit => CallStep::Commit,
            CommitRequest::RollBack => CallStep::RollBack,
        }
    }
}

/// Commits the branches atomically. Returns false if some may be left to recovery.
pub(super) async fn run(
    session: &mut Session,
    gid: Gid,
    branches: &mut [Branch],
) -> Result<bool, ExecError> {
    let (mut commit, step) = begin(gid.coordinator(), branches)?;
    let mut step = refuse_unless_member(&session.worker, &mut commit, step).await;
    let markers = stream_markers(session, gid, branches);
    let markers = markers.as_ref();
    let mut gate_permit = None;
    let mut ended: Option<ExecError> = None;
    let began = Instant::now();
    let verdict = loop {
        if gate_permit.is_none() && commit.needs_gate() {
            let gate = &session.worker.shared.commits;
            gate_permit = Some(gate.pass(gid, written_tables(branches)).await);
        }
        let (list, request) = match step {
            CommitStep::Done(verdict) => break verdict,
            CommitStep::Prepare(list) => (list, CommitRequest::Prepare(markers)),
            CommitStep::Confirm(list) => (list, CommitRequest::Confirm),
            CommitStep::Decide => (vec![gid.coordinator()], CommitRequest::Decide(gid, markers)),
            CommitStep::CommitOnePhase(list) | CommitStep::Commit(list) => {
                (list, CommitRequest::Commit)
            }
            CommitStep::RollBack(list) => (list, CommitRequest::RollBack),
            CommitStep::Compensate(list) => {
                let responses = Box::pin(compensation::undo(&session.worker, gid, &list)).await;
                step = commit.next(&responses);
                continue;
            }
            CommitStep::QueryDecision => {
                let resolved =
                    resolve_lost_commit(session, gid, &mut commit, began, ended.is_some());
                step = Box::pin(resolved).await;
                continue;
            }
        };
        if commit.keeps_locks() {
            expedite_confirmations(branches, &list);
        }
        let (responses, ended_now) = run_round(session, branches, &list, request).await;
        ended = ended.or(ended_now);
        step = commit.next(&responses);
    };
    if let CommitVerdict::Committed { late } = &verdict
        && !late.is_empty()
    {
        let prepared = branches
            .iter()
            .filter(|b| b.wrote && late.contains(&b.shard));
        session
            .branches
            .reads
            .note_late_commit(prepared.map(|b| b.shard));
        Box::pin(commit_late(session, gid, late, branches)).await;
    }
    let is_complete = matches!(&verdict, CommitVerdict::Committed { late } if late.is_empty());
    if let Some(permit) = gate_permit {
        permit.end(is_complete);
    }
    session
        .client
        .statement
        .calls
        .begin_step(CallStep::Statement);
    if matches!(verdict, CommitVerdict::Committed { .. }) {
        compensation::release_undo_log(&session.worker, gid, commit.provisional(), branches);
    } else {
        compensation::discard_temporary_tables(&session.worker, commit.provisional(), branches);
    }
    let result = conclude(&session.worker, gid, verdict);
    match ended {
        Some(ExecError::Gone) => Err(ExecError::Gone),
        // The verdict stands, even if the statement was killed.
        _ => result.map(|()| is_complete),
    }
}

fn stream_markers(session: &Session, gid: Gid, branches: &[Branch]) -> Option<CommitMarkers> {
    // A branch whose first write was never sent has no name, and logs nothing.
    let participants = branches.iter().filter(|b| b.wrote && b.can_prepare());
    session.worker.is_streaming().then(|| CommitMarkers {
        gid: gid.to_string(),
        participants: participants.map(|b| b.shard).collect(),
        last_step: session
            .branches
            .write_steps
            .last_unshared()
            .unwrap_or(u32::MAX),
    })
}

fn expedite_confirmations(branches: &mut [Branch], list: &[ShardId]) {
    for branch in branches.iter_mut().filter(|b| list.contains(&b.shard)) {
        if let Ok(conn) = branch.conn() {
            conn.expedite_confirmation();
        }
    }
}

/// Turns the first step of a two-phase commit into a rollback if consistent snapshots would not wait for it.
async fn refuse_unless_member(
    worker: &Worker,
    commit: &mut Commit,
    step: CommitStep,
) -> CommitStep {
    if let CommitStep::Prepare(list) = &step
        && let Err(why) = worker.shared.membership.join().await
    {
        let refusal = |shard: &ShardId| (*shard, BranchResponse::Refused(why.to_string()));
        return commit.next(&list.iter().map(refusal).collect::<Vec<_>>());
    }
    step
}

/// Creates the commit state machine, and returns its first step.
fn begin(coordinator: ShardId, branches: &[Branch]) -> Result<(Commit, CommitStep), ExecError> {
    let state = |b: &Branch| txn::commit::Branch {
        shard: b.shard,
        work: b.work(),
        preparation: if b.lease.is_undo_logged() {
            Preparation::Provisional
        } else {
            Preparation::Xa
        },
    };
    let participants = branches
        .iter()
        .filter(|b| b.shard != coordinator)
        .map(state);
    let coordinator_branch = branches.iter().find(|b| b.shard == coordinator).map(state);
    // The coordinator's branch was lost, and the transaction with it.
    let coordinator_branch = coordinator_branch.ok_or(TransactionError::LostBranch)?;
    Ok(Commit::begin(coordinator_branch, participants.collect()))
}

/// Determines the next step after the coordinator's response to a COMMIT started at `began` was lost.
async fn resolve_lost_commit(
    session: &mut Session,
    gid: Gid,
    commit: &mut Commit,
    began: Instant,
    is_ended: bool,
) -> CommitStep {
    if commit.has_provisional() {
        // Recovery keeps the provisional rows locked while the coordinator is unreachable.
        session.worker.shared.recovery.expedite(gid);
    }
    let response = if is_ended {
        BranchResponse::Lost(SESSION_ENDED.to_string())
    } else {
        query_decision(session, gid).await
    };
    // While this proxy was stalled, others may have completed the transaction and purged its decision. The
    // coordinator then also reports "aborted", now or on any later query. Branches that are still in doubt
    // are left to recovery, because their decision is retained.
    let may_be_purged =
        began.elapsed() > session.worker.shared.transactions.decision_trust_period();
    if matches!(response, BranchResponse::Aborted | BranchResponse::Lost(_)) && may_be_purged {
        let why = "its response was lost, and the decision may have been purged by now \
                   (transactions.decision_retention_s); the other shards will have the same outcome";
        let shard = gid.coordinator();
        let why = why.to_string();
        return CommitStep::Done(CommitVerdict::Unknown { shard, why });
    }
    commit.next(&[(gid.coordinator(), response)])
}

/// Time allowed for a server to close a lost connection. An XA COMMIT that reaches MariaDB while it is
/// closing the connection returns OK but commits nothing (docs/reference/mysql-compatibility.md). The delay
/// makes this rare, not impossible.
const CLOSE_DELAY: Duration = Duration::from_millis(100);

/// Commits prepared branches that lost their connections over new ones, so that a client that gets OK can
/// read its writes. A shard that is down or unreachable is left to recovery.
async fn commit_late(session: &Session, gid: Gid, late: &[ShardId], branches: &[Branch]) {
    let prepared = branches
        .iter()
        .filter(|b| b.wrote && late.contains(&b.shard));
    let worker = &session.worker;
    let commit = async |shard| -> Result<(), ShardError> {
        let catalog = worker.catalog();
        let known = worker.shared.shards();
        if known
            .get(catalog.shard_name(shard))
            .is_some_and(|h| h.health.is_down())
        {
            return Ok(());
        }
        tokio::time::sleep(CLOSE_DELAY).await;
        let mut conn = worker.own_conn(&catalog, shard).await?;
        while !txn::recovery_service::commit_prepared(&mut conn, Xid { gid, shard }).await? {
            tokio::time::sleep(COMMIT_RETRY).await;
        }
        Ok(())
    };
    let commit = &commit;
    let all = join_all(prepared.map(|branch| async move {
        if let Err(error) = commit(branch.shard).await {
            tracing::debug!(%gid, %error, "failed to commit a prepared branch on a new connection");
        }
    }));
    let bounded = tokio::time::timeout(worker.shared.transactions.decision_wait(), all);
    // However the wait ends, the transaction is committed and recovery completes it.
    let _ = cancellable_with_grace(worker, &session.io, &session.client.info, bounded).await;
}

/// Sends the request to each listed branch. Branches that have not responded when the session ends count as
/// lost.
async fn run_round(
    session: &Session,
    branches: &mut [Branch],
    list: &[ShardId],
    request: CommitRequest<'_>,
) -> (Vec<(ShardId, BranchResponse)>, Option<ExecError>) {
    session.client.statement.calls.begin_step(request.step());
    let mut received = BTreeMap::new();
    let pending = send_and_collect(branches, list, request, &mut received);
    let worker = &session.worker;
    let io = &session.io;
    let info = &session.client.info;
    let waited = match request {
        CommitRequest::Prepare(_) | CommitRequest::Confirm => {
            cancellable(worker, io, info, pending).await
        }
        // A decision cannot be revoked, so KILL QUERY does not interrupt the wait.
        _ => cancellable_with_grace(worker, io, info, pending).await,
    };
    let lost = || BranchResponse::Lost(SESSION_ENDED.to_string());
    let mut responses: Vec<_> = list
        .iter()
        .map(|shard| (*shard, received.remove(shard).unwrap_or_else(lost)))
        .collect();
    if matches!(request, CommitRequest::Prepare(_) | CommitRequest::Confirm) {
        distrust_replaced_primaries(&session.worker, branches, &mut responses);
    }
    (responses, waited.err())
}

/// Makes the successes of primaries that may have been replaced inconclusive. Semi-sync does not hold back a
/// ping, or the XA PREPARE of a branch that changed no row.
fn distrust_replaced_primaries(
    worker: &Worker,
    branches: &[Branch],
    responses: &mut [(ShardId, BranchResponse)],
) {
    for (shard, response) in responses {
        if *response == BranchResponse::Done
            && let Some(branch) = branches.iter().find(|b| b.shard == *shard)
            && let Some(why) = lock_holders::doubt(worker, branch)
        {
            *response = BranchResponse::Lost(why);
        }
    }
}

/// Sends the request to all listed branches before reading any response, so that they run in parallel.
async fn send_and_collect(
    branches: &mut [Branch],
    list: &[ShardId],
    request: CommitRequest<'_>,
    responses: &mut BTreeMap<ShardId, BranchResponse>,
) {
    for shard in list {
        let branch = branches.iter_mut().find(|b| b.shard == *shard);
        let written = branch.as_ref().map_or(TableBits::ALL, |b| b.written);
        let sent = match branch.map(Branch::idle_conn) {
            // The server has closed the connection, so the request certainly has no effect.
            Some(Ok(conn)) if conn.is_stale() => {
                Err(BranchResponse::Refused(conn.lost().to_string()))
            }
            Some(Ok(conn)) => {
                let sent = send(conn, request, written).await;
                sent.map_err(|e| BranchResponse::Lost(e.to_string()))
            }
            Some(Err(e)) => Err(BranchResponse::Refused(e.to_string())),
            None => Err(BranchResponse::Refused(SESSION_ENDED.to_string())),
        };
        if let Err(response) = sent {
            responses.insert(*shard, response);
        }
    }
    // Reading a response may include a semi-sync check, which takes a round trip of its own.
    let mut reading = FuturesUnordered::new();
    for branch in branches {
        let shard = branch.shard;
        if list.contains(&shard)
            && !responses.contains_key(&shard)
            && let Ok(conn) = branch.lease.conn()
        {
            reading.push(async move { (shard, read_response(conn, request).await) });
        }
    }
    while let Some((shard, response)) = reading.next().await {
        responses.insert(shard, response);
    }
}

async fn send(
    conn: &mut ServerConn,
    request: CommitRequest<'_>,
    written: TableBits,
) -> Result<(), ShardError> {
    match request {
        CommitRequest::Prepare(markers) => conn.send_prepare(written.0, markers).await,
        CommitRequest::Confirm => conn.send_ping().await,
        CommitRequest::Decide(gid, markers) => conn.send_decision(&gid.to_string(), markers).await,
        CommitRequest::Commit => conn.send_commit().await,
        CommitRequest::RollBack => conn.send_rollback().await,
    }
}

async fn read_response(conn: &mut ServerConn, request: CommitRequest<'_>) -> BranchResponse {
    let done = match request {
        CommitRequest::Prepare(_) => conn.prepared().await,
        CommitRequest::Confirm => conn.pong().await,
        CommitRequest::RollBack => conn.rolled_back().await,
        CommitRequest::Decide(..) | CommitRequest::Commit => {
            match (conn.committed().await, request) {
                (Ok(Ok(())), _) => Ok(()),
                // The decision was sent with the COMMIT and may have been recorded.
                (Ok(Err(err)), CommitRequest::Decide(..)) => {
                    return BranchResponse::Lost(err.message);
                }
                (Ok(Err(err)), _) => return BranchResponse::Refused(err.message),
                (Err(e), _) => Err(e),
            }
        }
    };
    match done {
        Ok(()) => BranchResponse::Done,
        // A statement that precedes the request failed, so the request did not run.
        Err(ShardError::Server { err, .. }) => BranchResponse::Refused(err.message),
        Err(e) => BranchResponse::Lost(e.to_string()),
    }
}

/// Queries the coordinator for its decision on a new connection, retrying until the configured timeout.
async fn query_decision(session: &mut Session, gid: Gid) -> BranchResponse {
    let worker = session.worker.clone();
    let limit = worker.shared.transactions.decision_wait();
    let mut retries = Backoff::fixed(COORDINATOR_RETRY).within(limit);
    let polling = async {
        loop {
            let coordinator = worker.own_conn(&worker.catalog(), gid.coordinator()).await;
            let decision = match coordinator {
                Ok(mut coordinator) => {
                    txn::recovery_service::force_decision(&mut coordinator, gid).await
                }
                Err(e) => Err(e),
            };
            match decision {
                Ok(Decision::Committed) => return BranchResponse::Committed,
                Ok(Decision::Aborted) => return BranchResponse::Aborted,
                Err(why) if !retries.wait().await => {
                    return BranchResponse::Lost(why.to_string());
                }
                Err(_) => {}
            }
        }
    };
    let decision =
        cancellable_with_grace(&session.worker, &session.io, &session.client.info, polling).await;
    decision.unwrap_or_else(|_| BranchResponse::Lost(SESSION_ENDED.to_string()))
}

/// Turns the verdict into the client's result, and alerts recovery to any work that remains.
fn conclude(worker: &Worker, gid: Gid, verdict: CommitVerdict) -> Result<(), ExecError> {
    let shared = &worker.shared;
    let error = match verdict {
        CommitVerdict::Committed { late } => {
            count(&shared.metrics.commits);
            if !late.is_empty() {
                tracing::warn!(%gid, "a branch of a committed transaction was left to recovery");
                shared.recovery.expedite(gid);
            }
            return Ok(());
        }
        CommitVerdict::RolledBack(cause) => {
            count(&shared.metrics.commits_refused);
            shared.recovery.expedite(gid);
            TransactionError::RolledBack { cause }
        }
        CommitVerdict::CompensationPending { cause, why } => {
            count(&shared.metrics.commits_refused);
            shared.recovery.expedite(gid);
            let gid = gid.to_string();
            TransactionError::CompensationPending { gid, cause, why }
        }
        CommitVerdict::InDoubt(cause) => {
            count(&shared.metrics.commits_in_doubt);
            shared.recovery.expedite(gid);
            let gid = gid.to_string();
            tracing::warn!(
                gid,
                cause,
                "transaction is in doubt until its coordinator shard responds"
            );
            TransactionError::InDoubt { gid, cause }
        }
        CommitVerdict::Unknown { shard, why: cause } => {
            let shard = worker.catalog().shard_name(shard).to_string();
            TransactionError::OutcomeUnknown { shard, cause }
        }
    };
    Err(error.into())
}
