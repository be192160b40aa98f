//! Limit pushdown for joins: copies the first rows of the leading table, and more on each pass until the
//! result is complete.
//!
//! A locking statement starts with a dry run without locks. It then locks as many leading rows as the dry run
//! needed, plus their join partners, as a server does that scans the table in this order. The dry run is only
//! a guess; the result comes from the locked rows. SKIP LOCKED has no dry run, because only a lock shows
//! whether a row is free.

use super::connection::{GatherConn, copy_settings};
use super::fetch_runner::Locking;
use super::pass::{self, PassOutcome};
use super::probe;
use super::temp_tables::Gathered;
use crate::exec::Run;
use crate::exec::operator::exceeds_gather_limit;
use crate::session::{ExecError, Session};
use router::bind::gather::GatherRoute;
use router::bind::gather::estimate::LockScope;
use router::bind::gather::leading_table::{LeadingRoute, LeadingRows};
use std::collections::HashMap;

/// Minimum number of leading rows in the first non-locking pass.
const INITIAL_ROWS: u64 = 64;
/// Factor by which the number of leading rows grows with each pass.
const GROWTH: u64 = 8;
/// Maximum passes per search, and maximum locking attempts, before all rows are copied.
const PASSES_MAX: u32 = 3;
/// Another table is read first if it has at most this many rows per wanted row.
const SMALL_TABLE_FACTOR: u64 = 16;
/// With SKIP LOCKED, a pass adds at least one leading row per this many that produced no result.
const MISSES_PER_EXTRA_ROW: u64 = 4;
/// Maximum passes with SKIP LOCKED before all rows are copied. The last one covers about 10,000 rows.
const SKIP_LOCKED_PASSES_MAX: u32 = 40;

/// Whether a pass copied enough leading rows.
enum PassResult {
    /// The temporary tables give the full result, which needs this many leading rows.
    Enough(Gathered, u64),
    /// The temporary tables give only this many result rows.
    TooFew(u64),
    /// Limit pushdown does not work here: there are warnings, errors or too many join partners.
    Unusable,
    NotTried,
}

/// The passes of one join with LIMIT.
struct LimitJoin<'a> {
    session: &'a mut Session,
    gather: &'a mut GatherConn,
    route: &'a GatherRoute,
    leading: &'a LeadingRoute,
    run: Run<'a>,
}

/// Copies only the rows that a join with LIMIT needs. Returns `None` if all rows must be copied.
pub(super) async fn copy(
    session: &mut Session,
    gather: &mut GatherConn,
    route: &GatherRoute,
    locking: Locking<'_>,
    run: Run<'_>,
) -> Result<Option<Gathered>, ExecError> {
    let Some(leading) = &route.leading else {
        return Ok(None);
    };
    let mut join = LimitJoin {
        session,
        gather,
        route,
        leading,
        run,
    };
    if route.tables.iter().any(|t| t.skips_locked()) {
        return join.copy_skip_locked(locking).await;
    }
    // Under LOCK TABLES, other connections would wait for the session's own locks, and rows need no locks.
    if locking.locks == LockScope::Nothing || join.session.branches.locked().next().is_some() {
        return Ok(match join.search(locking).await? {
            (PassResult::Enough(gathered, _), _) => Some(gathered),
            _ => None,
        });
    }
    let dry_run = Locking {
        is_dry_run: true,
        ..locking
    };
    let wanted = leading.wanted;
    for attempt in 0..PASSES_MAX {
        let (verdict, mut part) = join.search(dry_run).await?;
        part.rows = match verdict {
            PassResult::Enough(_, rows) => rows,
            PassResult::NotTried => wanted * GROWTH.pow(attempt),
            PassResult::TooFew(_) | PassResult::Unusable => break,
        };
        match join.run_pass(locking, part).await? {
            PassResult::Enough(gathered, _) => return Ok(Some(gathered)),
            PassResult::TooFew(_) => {}
            PassResult::Unusable | PassResult::NotTried => break,
        }
    }
    Ok(None)
}

impl LimitJoin<'_> {
    /// Adds on each pass only as many unlocked leading rows as the result lacks, because other sessions would
    /// skip any extra row.
    async fn copy_skip_locked(
        &mut self,
        locking: Locking<'_>,
    ) -> Result<Option<Gathered>, ExecError> {
        let wanted = self.leading.wanted;
        let mut part = LeadingRows {
            rows: wanted,
            yields_to: SMALL_TABLE_FACTOR * wanted,
        };
        for _ in 0..SKIP_LOCKED_PASSES_MAX {
            let found = match self.run_pass(locking, part).await? {
                PassResult::Enough(gathered, _) => return Ok(Some(gathered)),
                PassResult::TooFew(found) => found,
                PassResult::Unusable | PassResult::NotTried => break,
            };
            let misses = part.rows.saturating_sub(found);
            part.rows += wanted
                .saturating_sub(found)
                .max(misses / MISSES_PER_EXTRA_ROW);
        }
        Ok(None)
    }

    /// Runs passes with a growing number of leading rows. Returns the verdict and the size of the last pass.
    async fn search(
        &mut self,
        locking: Locking<'_>,
    ) -> Result<(PassResult, LeadingRows), ExecError> {
        let wanted = self.leading.wanted;
        let rows = INITIAL_ROWS.max(2 * wanted);
        let yields_to = SMALL_TABLE_FACTOR * if locking.is_dry_run { wanted } else { rows };
        let mut part = LeadingRows { rows, yields_to };
        for _ in 1..PASSES_MAX {
            match self.run_pass(locking, part).await? {
                PassResult::TooFew(_) => part.rows *= GROWTH,
                verdict => return Ok((verdict, part)),
            }
            part.yields_to = part.yields_to.max(part.rows);
        }
        Ok((self.run_pass(locking, part).await?, part))
    }

    async fn run_pass(
        &mut self,
        locking: Locking<'_>,
        part: LeadingRows,
    ) -> Result<PassResult, ExecError> {
        let route = self.route.with_leading_rows(part);
        let gathered = match pass::run(
            self.session,
            std::slice::from_mut(self.gather),
            &route,
            locking,
            self.run,
        )
        .await
        {
            Ok(PassOutcome::Gathered(gathered)) => gathered,
            Ok(PassOutcome::PushdownFailed(_)) => return Ok(PassResult::Unusable),
            Ok(PassOutcome::NotTried) => return Ok(PassResult::NotTried),
            // If the statement itself is at fault, the server reports the error again later.
            Err(ExecError::Server(_)) if locking.is_dry_run => return Ok(PassResult::NotTried),
            Err(error) if exceeds_gather_limit(&error) => return Ok(PassResult::Unusable),
            Err(error) => return Err(error),
        };
        self.check(locking, part.rows, gathered).await
    }

    /// Checks on the temporary tables whether the result comes from the first `rows` of the leading table.
    async fn check(
        &mut self,
        locking: Locking<'_>,
        rows: u64,
        gathered: Gathered,
    ) -> Result<PassResult, ExecError> {
        let Self {
            session,
            gather,
            leading,
            run,
            ..
        } = self;
        let settings = copy_settings(&session.worker);
        let select = leading.first_keys(rows);
        gather.conn()?.plan_session(&settings, None);
        let Some(first) = probe::query_rows(session, gather, select.as_bytes(), &[], None).await?
        else {
            return Ok(PassResult::Unusable);
        };
        let are_all = (first.len() as u64) < rows;
        if are_all && !locking.is_dry_run {
            return Ok(PassResult::Enough(gathered, rows));
        }
        gather.conn_for(&session.client)?;
        let keys = &leading.result_keys;
        let result =
            probe::query_rows(session, gather, &keys.text, &keys.params, run.bound).await?;
        gather.conn()?.plan_session(&settings, None);
        let Some(result) = result else {
            return Ok(PassResult::Unusable);
        };
        let positions: HashMap<_, _> = first.iter().zip(1..).collect();
        let last = result
            .last()
            .filter(|_| result.len() as u64 == leading.wanted);
        Ok(match last.and_then(|key| positions.get(key)) {
            Some(position) => PassResult::Enough(gathered, *position),
            None if are_all => PassResult::Enough(gathered, rows),
            None => PassResult::TooFew(
                result
                    .iter()
                    .filter(|key| positions.contains_key(key))
                    .count() as u64,
            ),
        })
    }
}
