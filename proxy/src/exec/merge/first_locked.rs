//! A locking read with LIMIT locks the rows of its answer, not as many on every shard.
//!
//! A look without locks says how many rows each shard has in the answer. Rows may change before they are
//! locked, so the answer is held back until it is known to be right; otherwise every shard locks LIMIT rows
//! after all.
//!
//! - Where gaps are locked (REPEATABLE READ, SERIALIZABLE), no new row may come in front of the answer's last
//!   one, on any shard. A shard locks these gaps backwards from that row's value (`gaps.rs`), or else with
//!   its next row. Either proves that it has no further rows for the answer.
//! - Elsewhere the rows alone are locked, and two more looks must find them to be the first: one that sees
//!   what open transactions have added, and one that sees what they have taken away.

use super::contention;
use super::gaps::Gaps;
use super::look::{self, look};
use super::request::request;
use super::rows::Taken;
use crate::exec::Run;
use crate::exec::isolation::locks_gaps;
use crate::exec::request::Request;
use crate::exec::side_lease::{COMMITTED, UNCOMMITTED};
use crate::session::{Session, Stop};
use router::plan::merge::{FirstLocked, MergeRoute};

/// What each shard is asked for.
pub(super) struct Portions {
    /// In the order of the route's shards.
    pub requests: Vec<Request>,
    /// How many rows of each shard the merge must not go beyond; none where something else is the proof.
    pub limits: Vec<u64>,
    pub proof: Proof,
}

/// What shows that the locked rows are the first.
pub(super) enum Proof {
    /// Nothing but the limits.
    Limits,
    /// Reads without locks of this text.
    Looks(Vec<u8>),
    /// Locks on the gaps behind them.
    Gaps(Box<Gaps>),
}

impl Portions {
    /// Each shard locks so many of its first rows.
    pub(super) fn of_first(
        s: &Session,
        (route, first): (&MergeRoute, &FirstLocked),
        rows: &[u64],
        run: Run<'_>,
    ) -> Self {
        let ask = |rows: &u64| request(s, &first.locking(*rows), route, run);
        Self {
            requests: rows.iter().map(ask).collect(),
            limits: Vec::new(),
            proof: Proof::Limits,
        }
    }
}

/// Finds the rows; gives what to try before every shard is asked for all, the fewest locks first.
pub(super) async fn portions(
    s: &mut Session,
    (route, first): (&MergeRoute, &FirstLocked),
    run: Run<'_>,
) -> Result<Vec<Portions>, Stop> {
    if keeps_locks(s) {
        contention::queue(s, (route, first), run).await?;
    }
    let locks_gaps = locks_gaps(s);
    let table = first.table.as_deref().filter(|_| keeps_locks(s));
    // The session's own changes count; without gaps, it must wait for rows that others are taking away.
    let taken = match (locks_gaps, table) {
        (true, Some(table)) => look::with_literals(s, (route, table), first.rows, run).await?,
        (true, None) => look(s, (route, &first.looking()), UNCOMMITTED, run).await?,
        (false, _) => look(s, (route, &first.looking()), COMMITTED, run).await?,
    };
    // With fewer, all rows are in the answer.
    let Some(taken) = taken.filter(|t| t.keys.len() as u64 == first.rows) else {
        return Ok(Vec::new());
    };
    let of = |rows: &[u64]| Portions::of_first(s, (route, first), rows, run);
    if !locks_gaps {
        let proof = Proof::Looks(first.looking());
        return Ok(vec![Portions {
            proof,
            ..of(&taken.counts)
        }]);
    }
    let counts = taken.counts.iter().enumerate();
    let limits = Vec::from_iter(counts.map(|(n, rows)| rows + u64::from(n != taken.last)));
    let with_next_rows = Portions {
        limits: limits.clone(),
        ..of(&limits)
    };
    let backwards = table.and_then(|table| Gaps::of(table, taken, run));
    let backwards = backwards.map(|gaps| {
        let (mut rows, mut limits) = (limits.clone(), limits);
        for n in gaps.shards() {
            (rows[n], limits[n]) = (rows[n] - 1, u64::MAX);
        }
        let proof = Proof::Gaps(Box::new(gaps));
        Portions {
            limits,
            proof,
            ..of(&rows)
        }
    });
    Ok(backwards.into_iter().chain([with_next_rows]).collect())
}

/// True if no shard has a row in front of those that are locked now.
pub(super) async fn is_proven(
    s: &mut Session,
    (route, portions): (&MergeRoute, &Portions),
    locked: &Taken,
    run: Run<'_>,
) -> Result<bool, Stop> {
    match &portions.proof {
        Proof::Limits => Ok(true),
        Proof::Gaps(gaps) => gaps.lock(s, route, locked, run).await,
        Proof::Looks(text) => {
            for level in [UNCOMMITTED, COMMITTED] {
                let seen = look(s, (route, text), level, run).await?;
                if seen.is_none_or(|seen| seen.keys != locked.keys) {
                    return Ok(false);
                }
            }
            Ok(true)
        }
    }
}

/// True if a row that is left out may tie with the last one.
pub(super) async fn ends_in_tie(
    s: &mut Session,
    (route, first): (&MergeRoute, &FirstLocked),
    run: Run<'_>,
) -> Result<bool, Stop> {
    let seen = look(s, (route, &first.looking()), UNCOMMITTED, run).await?;
    Ok(seen.is_none_or(|seen| {
        seen.next
            .iter()
            .flatten()
            .any(|keys| Some(keys) == seen.keys.last())
    }))
}

/// True if locks outlive the statement that a shard is sent.
pub(super) fn keeps_locks(s: &Session) -> bool {
    s.branches.in_transaction() || !s.client.settings.autocommit
}
