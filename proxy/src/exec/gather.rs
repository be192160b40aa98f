//! Gather: rows that a statement needs are copied to one server, and the statement runs there as it is.
//!
//! On a connection of its own, temporary tables take the names of the real ones and hide them; filled with
//! the rows that the statement may use, they give the engine's own answer, whatever the statement is. The
//! tables go when it ends: dropped, or with their connection.

pub(super) mod aggregates;
pub(super) mod answer;
mod constants;
mod copying;
pub(crate) mod definition;
pub(super) mod fill;
mod first_locked;
mod in_order;
mod leading;
mod objection;
pub(super) mod on_session;
mod pass;
pub(super) mod probe;
mod reduce;
pub(super) mod reference_locks;
pub(super) mod request;
pub(super) mod rows;
pub(super) mod scratch;
pub(crate) mod select;
pub(super) mod source;
mod unshown;

use self::answer::answer;
use self::scratch::Scratch;
use super::Run;
use super::all_or_nothing::all_or_nothing;
use crate::session::steps::Steps;
use crate::session::{Done, Session, Stop};
use errors::SessionError;
use router::plan::gather::GatherRoute;
use std::time::Duration;

/// Savepoint around a locking read, where the client has a transaction open.
const SAVEPOINT: &str = "__shardwright_gather";

/// Gathers the rows and runs the statement on them.
pub(super) async fn run(s: &mut Session, route: &GatherRoute, run: Run<'_>) -> Done {
    if run.plan.traits.named_locks {
        return Box::pin(on_session::with_named_locks(s, route, run)).await;
    }
    let mut scratch = Scratch::open(s, route.scratch, run.plan.traits).await?;
    let mut work = async |s: &mut Session| copy_rows(s, &mut scratch, route, run).await;
    let bytes = match run.plan.traits.locking || route.locks_rows() {
        // Locks need a transaction, and a deadlock on one shard ends it on all.
        true => Box::pin(all_or_nothing(s, SAVEPOINT, work)).await?,
        false => work(s).await?,
    };
    let mut outcome = answer(s, &mut scratch, run).await?;
    outcome.bytes = bytes;
    outcome.shards = route.shards();
    scratch.close(&s.worker).await;
    if !s.branches.in_transaction() {
        // SET TRANSACTION was for this statement.
        s.branches.next = None;
    }
    Ok(outcome)
}

/// Fills the copies; returns the bytes that moved.
async fn copy_rows(
    s: &mut Session,
    scratch: &mut Scratch,
    route: &GatherRoute,
    run: Run<'_>,
) -> Result<usize, Stop> {
    let (limit, mark) = (s.client.settings.time_limit(), s.io.mark());
    let steps = s.branches.steps.clone();
    let filled = within((limit, &steps), rows::copy(s, scratch, (route, None), run)).await;
    // The time may be over in the middle of an answer that is not for the client.
    Ok(filled.inspect_err(|_| s.io.rewind(mark))?.bytes)
}

/// Ends the copying at the session's limit of time: the server counts that of its own part alone.
pub(super) async fn within<T>(
    (limit, steps): (Option<Duration>, &Steps),
    work: impl Future<Output = Result<T, Stop>>,
) -> Result<T, Stop> {
    match limit {
        None => work.await,
        Some(limit) => {
            let late = || SessionError::TimeLimit.into();
            steps.within(limit, late, work).await
        }
    }
}
