//! LIMIT with SKIP LOCKED: locks only the rows of the result, because other queue consumers would skip any
//! extra row.
//!
//! Only a lock shows whether a row is free. Candidates are therefore locked in order by primary key, as many
//! at a time as are still missing, and the result is read from the locked rows. That read must not use a
//! secondary index: a session that skips a row there keeps the lock on its index entry.

use super::limit_locking::{LockPlan, Proof};
use super::request::request;
use super::shard_reads::first_cells;
use super::unlocked_probe;
use crate::exec::Run;
use crate::session::{ExecError, Session};
use router::bind::merge::MergeRoute;
use router::bind::merge::locking_read::{LockProbe, LockingRead};
use router::plan::locking::key_literals::KeyLiterals;
use std::collections::HashSet;

/// A round trip tries one more row each time this many have been skipped.
const STEP_ROWS: usize = 64;
/// Extra candidates in the first read, because other sessions hold some of the rows.
const SPARE_ROWS: u64 = 32;
/// Maximum number of candidates read without locks. Their keys are held in memory.
const CANDIDATES_MAX: u64 = 50_000;

/// Locks the result's rows and returns the plan that reads them, or `None` if every shard must lock LIMIT
/// rows.
pub(super) async fn lock_plan(
    session: &mut Session,
    route: &MergeRoute,
    first: &LockProbe,
    run: Run<'_>,
) -> Result<Option<LockPlan>, ExecError> {
    let Some(table) = first.table.as_deref() else {
        return if route.keys.is_empty() {
            shard_by_shard(session, route, first, run).await.map(Some)
        } else {
            Ok(None)
        };
    };
    let mut claims = Claims {
        route,
        table,
        locked: vec![Vec::new(); route.shards.len()],
        missing: first.rows as usize,
        skipped: 0,
    };
    let mut rows = first.rows + SPARE_ROWS;
    let mut tried = HashSet::new();
    loop {
        // Read uncommitted: the session's own rows are free for it, and rows changed by others are not.
        let seen = unlocked_probe::with_literals(session, route, table, rows, run).await?;
        let Some(seen) = seen.filter(|seen| seen.literals.iter().all(Option::is_some)) else {
            return Ok(None);
        };
        let is_all = (seen.streams.len() as u64) < rows;
        let all = seen
            .streams
            .into_iter()
            .zip(seen.literals.into_iter().flatten());
        let new = Vec::from_iter(all.filter(|row| tried.insert(row.clone())));
        claims.try_in_order(session, &new, run).await?;
        if claims.missing == 0 || is_all {
            break;
        }
        rows *= 4;
        if rows > CANDIDATES_MAX {
            return Ok(None);
        }
    }
    let request_for = |rows: &Vec<String>| run.request_once(&table.result_sql(rows), &route.params);
    Ok(Some(LockPlan {
        requests: claims.locked.iter().map(request_for).collect(),
        limits: Vec::new(),
        proof: Proof::Limits,
    }))
}

/// Without ORDER BY any rows qualify, so asks one shard after another for the rows still missing.
async fn shard_by_shard(
    session: &mut Session,
    route: &MergeRoute,
    first: &LockProbe,
    run: Run<'_>,
) -> Result<LockPlan, ExecError> {
    let mut counts = vec![0; route.shards.len()];
    let mut missing = first.rows;
    for (n, count) in counts.iter_mut().enumerate() {
        if missing > 0 {
            let text = first.locking(missing);
            let read = request(&session.worker, &session.client, &text, route, run);
            *count = first_cells(session, route, &[(n, read)], run)
                .await?
                .concat()
                .len() as u64;
            missing = missing.saturating_sub(*count);
        }
    }
    let plan = LockPlan::of_first(&session.worker, &session.client, route, first, &counts, run);
    Ok(plan)
}

/// The rows that a statement has locked so far.
struct Claims<'r> {
    route: &'r MergeRoute,
    table: &'r LockingRead,
    /// The primary keys of the locked rows, per shard of the route.
    locked: Vec<Vec<String>>,
    missing: usize,
    /// The number of candidates that could not be locked.
    skipped: usize,
}

impl Claims<'_> {
    /// Tries to lock `rows`, each given as shard index and key, until no more are missing.
    async fn try_in_order(
        &mut self,
        session: &mut Session,
        mut rows: &[(usize, String)],
        run: Run<'_>,
    ) -> Result<(), ExecError> {
        while self.missing > 0 && !rows.is_empty() {
            // After many skipped rows, a few unneeded locks are cheaper than a round trip per row.
            let step = 1 + self.skipped / STEP_ROWS;
            let (now, rest) = rows.split_at(rows.len().min(self.missing.max(step)));
            let reads = (0..self.locked.len()).filter_map(|n| {
                let keys = now.iter().filter(|(of, _)| *of == n);
                let keys = Vec::from_iter(keys.map(|(_, key)| key.clone()));
                let read =
                    || run.request_once(&self.table.lock_rows_sql(&keys), &self.table.params);
                (!keys.is_empty()).then(|| (n, read()))
            });
            let reads = Vec::from_iter(reads);
            let found = first_cells(session, self.route, &reads, run).await?;
            let count = found.iter().map(Vec::len).sum();
            for ((n, _), keys) in reads.iter().zip(found) {
                self.locked[*n].extend(keys.iter().filter_map(|key| KeyLiterals::checked(key)));
            }
            self.missing = self.missing.saturating_sub(count);
            self.skipped += now.len().saturating_sub(count);
            rows = rest;
        }
        Ok(())
    }
}
