//! Makes a locking read with LIMIT lock only the rows of its result, instead of LIMIT rows on every shard.
//!
//! A non-locking probe finds how many result rows each shard has. Rows may change before they are locked, so
//! the result is buffered until it is verified. If verification fails, every shard locks LIMIT rows.
//!
//! - With gap locks (REPEATABLE READ, SERIALIZABLE), no row may be inserted before the last result row on any
//!   shard. A shard locks these gaps by scanning backwards from that row's value ([`Gaps`]), or else by
//!   locking its next row. Either proves that it has no more rows for the result.
//! - Without gap locks, only the rows are locked, and two more probes must confirm that they are the first:
//!   one sees the rows that open transactions have inserted, the other those that they have deleted.

use super::contention;
use super::gap_locks::Gaps;
use super::request::request;
use super::stream_merge::MergedRows;
use super::unlocked_probe;
use super::unlocked_probe::probe;
use crate::exec::Run;
use crate::exec::backend::request::Request;
use crate::exec::backend::side_connections::{COMMITTED, UNCOMMITTED};
use crate::exec::session_state::isolation::locks_gaps;
use crate::session::branches::Branches;
use crate::session::client_state::ClientState;
use crate::session::{ExecError, Session};
use crate::worker::Worker;
use router::bind::merge::MergeRoute;
use router::bind::merge::locking_read::LockProbe;

/// The locking read for each shard, and how to verify the merged result.
pub(super) struct LockPlan {
    /// The requests, in the order of the route's shards.
    pub requests: Vec<Request>,
    /// Per shard, the row count that the merge must not read past; empty if `proof` needs no limits.
    pub limits: Vec<u64>,
    pub proof: Proof,
}

/// The proof that the locked rows are the first rows.
pub(super) enum Proof {
    /// The limits alone are sufficient.
    Limits,
    /// Non-locking probes with this SQL must return the same rows.
    Probes(Vec<u8>),
    /// The gaps after the locked rows must be locked too.
    Gaps(Box<Gaps>),
}

impl LockPlan {
    /// Creates a plan in which shard `n` locks its first `rows[n]` rows.
    pub(super) fn of_first(
        worker: &Worker,
        client: &ClientState,
        route: &MergeRoute,
        first: &LockProbe,
        rows: &[u64],
        run: Run<'_>,
    ) -> Self {
        let request_for = |rows: &u64| request(worker, client, &first.locking(*rows), route, run);
        Self {
            requests: rows.iter().map(request_for).collect(),
            limits: Vec::new(),
            proof: Proof::Limits,
        }
    }
}

/// Probes for the first rows and returns the plans to try before every shard locks LIMIT rows, fewest locks
/// first.
pub(super) async fn lock_plans(
    session: &mut Session,
    route: &MergeRoute,
    first: &LockProbe,
    run: Run<'_>,
) -> Result<Vec<LockPlan>, ExecError> {
    if keeps_locks(&session.client, &session.branches) {
        contention::queue(session, route, first, run).await?;
    }
    let locks_gaps = locks_gaps(session);
    let table = first
        .table
        .as_deref()
        .filter(|_| keeps_locks(&session.client, &session.branches));
    // The session's own changes count. Without gap locks, it must wait for rows that others are deleting.
    let taken = match (locks_gaps, table) {
        (true, Some(table)) => {
            unlocked_probe::with_literals(session, route, table, first.rows, run).await?
        }
        (true, None) => probe(session, route, &first.probe_sql(), UNCOMMITTED, run).await?,
        (false, _) => probe(session, route, &first.probe_sql(), COMMITTED, run).await?,
    };
    // With fewer than LIMIT rows, all of them are in the result.
    let Some(taken) = taken.filter(|t| t.keys.len() as u64 == first.rows) else {
        return Ok(Vec::new());
    };
    let of = |rows: &[u64]| {
        LockPlan::of_first(&session.worker, &session.client, route, first, rows, run)
    };
    if !locks_gaps {
        let proof = Proof::Probes(first.probe_sql());
        return Ok(vec![LockPlan {
            proof,
            ..of(&taken.counts)
        }]);
    }
    let counts = taken.counts.iter().enumerate();
    let limits = Vec::from_iter(counts.map(|(n, rows)| rows + u64::from(n != taken.last)));
    let with_next_rows = LockPlan {
        limits: limits.clone(),
        ..of(&limits)
    };
    let backwards = table.and_then(|table| Gaps::of(table, taken, run));
    let backwards = backwards.map(|gaps| {
        let mut rows = limits.clone();
        let mut limits = limits;
        for n in gaps.shards() {
            rows[n] -= 1;
            limits[n] = u64::MAX;
        }
        let proof = Proof::Gaps(Box::new(gaps));
        LockPlan {
            limits,
            proof,
            ..of(&rows)
        }
    });
    Ok(backwards.into_iter().chain([with_next_rows]).collect())
}

/// True if no shard has a row that sorts before the `locked` rows.
pub(super) async fn is_proven(
    session: &mut Session,
    route: &MergeRoute,
    plan: &LockPlan,
    locked: &MergedRows,
    run: Run<'_>,
) -> Result<bool, ExecError> {
    match &plan.proof {
        Proof::Limits => Ok(true),
        Proof::Gaps(gaps) => gaps.lock(session, route, locked, run).await,
        Proof::Probes(text) => {
            for level in [UNCOMMITTED, COMMITTED] {
                let seen = probe(session, route, text, level, run).await?;
                if seen.is_none_or(|seen| seen.keys != locked.keys) {
                    return Ok(false);
                }
            }
            Ok(true)
        }
    }
}

/// True if a row beyond the limit may tie with the last result row.
pub(super) async fn ends_in_tie(
    session: &mut Session,
    route: &MergeRoute,
    first: &LockProbe,
    run: Run<'_>,
) -> Result<bool, ExecError> {
    let seen = probe(session, route, &first.probe_sql(), UNCOMMITTED, run).await?;
    Ok(seen.is_none_or(|seen| {
        seen.next
            .iter()
            .flatten()
            .any(|keys| Some(keys) == seen.keys.last())
    }))
}

/// True if locks outlive the statement sent to a shard.
pub(super) fn keeps_locks(client: &ClientState, branches: &Branches) -> bool {
    branches.in_transaction() || !client.settings.autocommit
}
