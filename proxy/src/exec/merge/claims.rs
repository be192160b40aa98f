//! LIMIT with SKIP LOCKED locks the rows of its answer alone: other workers would skip any further one.
//!
//! Only a lock shows whether a row is free. So the first rows are tried in their order, by primary key,
//! as many at once as are still missing, and the answer is read from those that were got. It must not be read
//! through another index: a worker that skips a row there keeps the lock on its entry.

use super::first_locked::{Portions, Proof};
use super::look;
use super::request::{once, request};
use super::send::first_cells;
use crate::exec::Run;
use crate::session::{Session, Stop};
use router::plan::key_literals::KeyLiterals;
use router::plan::merge::{FirstLocked, LockingRead, MergeRoute};
use std::collections::HashSet;

/// Rows that are read at first beyond those that are wanted: other workers have some.
const SPARE_ROWS: u64 = 32;
/// Rows that are read without locks at most: their keys are kept.
const CANDIDATES_MAX: u64 = 50_000;

/// Locks the rows of the answer; gives what reads them, or `None` if every shard is to be asked for all.
pub(super) async fn portions(
    s: &mut Session,
    (route, first): (&MergeRoute, &FirstLocked),
    run: Run<'_>,
) -> Result<Option<Portions>, Stop> {
    let Some(table) = first.table.as_deref() else {
        return match route.keys.is_empty() {
            true => shard_by_shard(s, (route, first), run).await.map(Some),
            false => Ok(None),
        };
    };
    let mut claims = Claims {
        route,
        table,
        got: vec![Vec::new(); route.shards.len()],
        missing: first.rows as usize,
        skipped: 0,
    };
    let (mut rows, mut tried) = (first.rows + SPARE_ROWS, HashSet::new());
    loop {
        // What is not committed counts: the session's own rows are free for it, and others' changed rows not.
        let seen = look::with_literals(s, (route, table), rows, run).await?;
        let Some(seen) = seen.filter(|seen| seen.literals.iter().all(Option::is_some)) else {
            return Ok(None);
        };
        let is_all = (seen.streams.len() as u64) < rows;
        let all = seen
            .streams
            .into_iter()
            .zip(seen.literals.into_iter().flatten());
        let new = Vec::from_iter(all.filter(|row| tried.insert(row.clone())));
        claims.try_in_order(s, &new, run).await?;
        if claims.missing == 0 || is_all {
            break;
        }
        rows *= 4;
        if rows > CANDIDATES_MAX {
            return Ok(None);
        }
    }
    let answer = |rows: &Vec<String>| once(&table.answering(rows), &route.params, run);
    Ok(Some(Portions {
        requests: claims.got.iter().map(answer).collect(),
        limits: Vec::new(),
        proof: Proof::Limits,
    }))
}

/// Where any rows do, each shard is asked for those that are still missing.
async fn shard_by_shard(
    s: &mut Session,
    (route, first): (&MergeRoute, &FirstLocked),
    run: Run<'_>,
) -> Result<Portions, Stop> {
    let (mut counts, mut missing) = (vec![0; route.shards.len()], first.rows);
    for (n, count) in counts.iter_mut().enumerate() {
        if missing > 0 {
            let read = (n, request(s, &first.locking(missing), route, run));
            *count = first_cells(s, route, &[read], run).await?.concat().len() as u64;
            missing = missing.saturating_sub(*count);
        }
    }
    Ok(Portions::of_first(s, (route, first), &counts, run))
}

/// The rows that a statement has got so far.
struct Claims<'r> {
    route: &'r MergeRoute,
    table: &'r LockingRead,
    /// Their primary keys, for each shard of the route.
    got: Vec<Vec<String>>,
    missing: usize,
    /// Rows that were tried in vain.
    skipped: usize,
}

impl Claims<'_> {
    /// Tries rows, each with the number of its shard, until none is missing.
    async fn try_in_order(
        &mut self,
        s: &mut Session,
        mut rows: &[(usize, String)],
        run: Run<'_>,
    ) -> Result<(), Stop> {
        while self.missing > 0 && !rows.is_empty() {
            // Behind many locked rows, a few needless locks are better than a trip for each row.
            let step = 1 + self.skipped / s.worker.shared.pool.skip_locked_step_rows.max(1);
            let (now, rest) = rows.split_at(rows.len().min(self.missing.max(step)));
            let reads = (0..self.got.len()).filter_map(|n| {
                let keys = now.iter().filter(|(of, _)| *of == n);
                let keys = Vec::from_iter(keys.map(|(_, key)| key.clone()));
                let read = || once(&self.table.claiming(&keys), &self.table.params, run);
                (!keys.is_empty()).then(|| (n, read()))
            });
            let reads = Vec::from_iter(reads);
            let found = first_cells(s, self.route, &reads, run).await?;
            let count = found.iter().map(Vec::len).sum();
            for ((n, _), keys) in reads.iter().zip(found) {
                self.got[*n].extend(keys.iter().filter_map(|key| KeyLiterals::checked(key)));
            }
            self.missing = self.missing.saturating_sub(count);
            self.skipped += now.len().saturating_sub(count);
            rows = rest;
        }
        Ok(())
    }
}
