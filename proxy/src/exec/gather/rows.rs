//! Copies the rows of a statement: as few as may do, and more where that turns out not to be so.

use super::copying::Locking;
use super::fill::{Filled, in_time};
use super::leading;
use super::pass::{self, Passed};
use super::scratch::Scratch;
use crate::exec::isolation::locks_gaps;
use crate::exec::{Run, key_moves, write};
use crate::session::{Session, Stop};
use errors::AvailabilityError;
use router::plan::gather::GatherRoute;
use router::plan::gather::estimate::Locks;
use router::plan::staged::Staged;
use std::borrow::Cow;

/// Makes and fills the stand-ins of all tables. Where the statement changes some, the rows are locked as one
/// server would lock them.
pub(in crate::exec) async fn copy(
    s: &mut Session,
    scratch: &mut Scratch,
    (route, staged): (&GatherRoute, Option<&Staged>),
    run: Run<'_>,
) -> Result<Filled, Stop> {
    let locks = match staged.is_some() || run.plan.traits.locking || route.locks_rows() {
        false => Locks::Nothing,
        true if locks_gaps(s) => Locks::RowsRead(s.worker.shared.pool.gather_keys_max as u64),
        true => Locks::RowsFound,
    };
    let locking = Locking {
        locks,
        staged,
        is_trial: false,
    };
    let judges_twice = route.leading.is_some() || route.tables.iter().any(|t| t.needs_session());
    if judges_twice && run.plan.traits.clock {
        scratch.time = write::common_time(s);
    }
    let (worker, steps, mark) = (s.worker.clone(), s.branches.steps.clone(), s.io.mark());
    let passes = Box::pin(passes(s, scratch, (route, locking), run));
    let filled = in_time((&worker, &steps), passes).await;
    // The time may be over in the middle of an answer that is not for the client.
    let filled = filled.inspect_err(|_| s.io.rewind(mark))?;
    key_moves::check(s)?;
    Ok(filled)
}

async fn passes(
    s: &mut Session,
    scratch: &mut Scratch,
    (route, locking): (&GatherRoute, Locking<'_>),
    run: Run<'_>,
) -> Result<Filled, Stop> {
    let mut route = Cow::Borrowed(route);
    if s.may_sort_by_less() {
        route.to_mut().keep_limits_by_texts();
    }
    if route.leading.is_some()
        && let Some(filled) = Box::pin(leading::copy(s, scratch, (&route, locking), run)).await?
    {
        return Ok(filled);
    }
    // Shards object once to each table at most.
    for _ in 0..=route.tables.len() {
        match pass::run(s, scratch, (&route, locking), run).await? {
            Passed::Filled(filled) => return Ok(filled),
            Passed::Objected(table) => route.to_mut().hold_back(&table),
            Passed::NotTried => break,
        }
    }
    Err(AvailabilityError::Disconnected.into())
}
