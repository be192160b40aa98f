//! Gather: rows that a statement needs are copied to one server, and the statement runs there as it is.
//!
//! On a connection of its own, temporary tables take the names of the real ones and hide them; filled with
//! the rows that the statement may use, they give the engine's own answer, whatever the statement is. The
//! tables go when it ends: dropped, or with their connection.

pub(super) mod answer;
mod constants;
pub(crate) mod definition;
pub(super) mod fill;
pub(super) mod first_locked;
mod in_order;
pub(super) mod on_session;
mod reduce;
pub(super) mod request;
pub(super) mod scratch;
pub(super) mod select;
pub(super) mod source;

use self::answer::answer;
use self::scratch::Scratch;
use super::Run;
use super::all_or_nothing::all_or_nothing;
use crate::session::waiting::unless_ended;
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
    let bytes = match run.plan.traits.locking {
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
    let route = &*first_locked::narrowed(s, (route, None), run).await?;
    let (worker, client, branches) = (&s.worker, &s.client, &mut s.branches);
    let work = fill::all(
        worker,
        client,
        branches,
        scratch,
        (run.catalog, route, run.bound),
        None,
    );
    let work = within(client.settings.time_limit(), work);
    Ok(unless_ended(worker, &s.io, &client.info, work)
        .await??
        .bytes)
}

/// Ends the copying at the session's limit of time: the server counts that of its own part alone.
pub(super) async fn within<T>(
    limit: Option<Duration>,
    work: impl Future<Output = Result<T, Stop>>,
) -> Result<T, Stop> {
    match limit {
        None => work.await,
        Some(limit) => tokio::time::timeout(limit, work)
            .await
            .unwrap_or_else(|_| Err(SessionError::TimeLimit.into())),
    }
}
