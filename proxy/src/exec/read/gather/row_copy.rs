//! Copies the rows of a statement: as few as possible at first, and more if a pushdown fails.

use super::connection::GatherConn;
use super::fetch_runner::Locking;
use super::limit_join;
use super::pass::{self, PassOutcome};
use super::temp_tables::{Gathered, with_gather_timeout};
use crate::exec::Run;
use crate::exec::session_state::isolation::locks_gaps;
use crate::exec::transaction::{cross_shard_write, key_updates};
use crate::session::{ExecError, Session};
use errors::AvailabilityError;
use router::bind::gather::GatherRoute;
use router::bind::gather::estimate::LockScope;
use router::plan::dml::staged_write::StagedWrite;
use std::borrow::Cow;
use txn::read_validation::ReadValidation;

/// Creates and loads all temporary tables, with one of `gathers` for each destination of `route`. For a
/// staged write, locks the rows as a single server would.
pub(in crate::exec) async fn copy(
    session: &mut Session,
    gathers: &mut [GatherConn],
    route: &GatherRoute,
    staged: Option<&StagedWrite>,
    run: Run<'_>,
) -> Result<Gathered, ExecError> {
    let locks = if !(staged.is_some() || run.plan.flags.locking || route.locks_rows()) {
        LockScope::Nothing
    } else if locks_gaps(session) {
        LockScope::RowsRead(session.worker.shared.pool.gather_keys_max as u64)
    } else {
        LockScope::RowsFound
    };
    // A view can lock rows although the statement has no locking clause.
    session.client.statement.write_set.get_mut().locks_reads |= locks != LockScope::Nothing;
    if let Some(reads) = &mut session.client.statement.reads
        && locks != LockScope::Nothing
    {
        reads.locks = true;
        // A staged row that stays as it is gets no write, and so no check of its global row lock.
        if reads.validation == ReadValidation::OnMiss {
            reads.validation = ReadValidation::Always;
        }
    }
    let locking = Locking {
        locks,
        staged,
        is_dry_run: false,
    };
    let evaluates_twice = route.leading.is_some()
        || gathers.len() > 1
        || staged.is_some_and(|staged| staged.triggered.is_some())
        || route.tables.iter().any(|t| t.needs_session());
    if (evaluates_twice || run.plan.flags.locking) && run.plan.flags.clock {
        for gather in gathers.iter_mut() {
            gather.time = cross_shard_write::common_time(&session.client);
        }
    }
    let worker = session.worker.clone();
    let steps = session.client.statement.steps.clone();
    let passes = Box::pin(passes(session, gathers, route, locking, run));
    let gathered = match route.partitioning {
        Some(_) => passes.await?,
        None => with_gather_timeout(&worker, &steps, passes).await?,
    };
    key_updates::check(session)?;
    Ok(gathered)
}

async fn passes(
    session: &mut Session,
    gathers: &mut [GatherConn],
    route: &GatherRoute,
    locking: Locking<'_>,
    run: Run<'_>,
) -> Result<Gathered, ExecError> {
    let mut route = Cow::Borrowed(route);
    if session.has_short_sort_length() {
        route.to_mut().disable_string_limit_pushdown();
    }
    if route.leading.is_some()
        && let [gather] = gathers
        && let Some(gathered) =
            Box::pin(limit_join::copy(session, gather, &route, locking, run)).await?
    {
        return Ok(gathered);
    }
    // Pushdown fails at most once per table.
    for _ in 0..=route.tables.len() {
        match pass::run(session, gathers, &route, locking, run).await? {
            PassOutcome::Gathered(gathered) => return Ok(gathered),
            PassOutcome::PushdownFailed(table) => route.to_mut().disable_session_pushdown(&table),
            PassOutcome::NotTried => break,
        }
    }
    let what = "no attempt to gather the rows completed";
    Err(AvailabilityError::UnexpectedState { what }.into())
}
