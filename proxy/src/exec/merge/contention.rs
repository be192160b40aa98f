//! Sessions that want the same first rows. On one server they queue at the first; here each could get those
//! of another shard, and they would deadlock. So a statement that has met others begins with one agreed row.

use super::request::request;
use super::send::first_cells;
use crate::exec::Run;
use crate::session::{Session, Stop};
use router::plan::merge::{FirstLocked, MergeRoute};
use std::time::{Duration, Instant};

/// How long it does so.
const CONTENDED_FOR: Duration = Duration::from_secs(60);
/// Statements of which a worker knows that.
const CONTENDED_MAX: usize = 10_000;

/// Its first rows changed before they were locked, or it gave way in a deadlock.
pub(super) fn note(s: &Session, run: Run<'_>) {
    let mut known = s.worker.contended.borrow_mut();
    if known.len() >= CONTENDED_MAX {
        known.clear();
    }
    known.insert(
        (run.plan.digest.id, run.plan.tables.to_vec()),
        Instant::now(),
    );
}

/// Locks the first row of the first shard that has one, if the statement has met others lately.
pub(super) async fn queue(
    s: &mut Session,
    (route, first): (&MergeRoute, &FirstLocked),
    run: Run<'_>,
) -> Result<(), Stop> {
    let statement = (run.plan.digest.id, run.plan.tables.to_vec());
    let noted = s.worker.contended.borrow().get(&statement).copied();
    if noted.is_none_or(|at| at.elapsed() >= CONTENDED_FOR) {
        return Ok(());
    }
    let read = request(s, &first.locking(1), route, run);
    for n in 0..route.shards.len() {
        let found = first_cells(s, route, &[(n, read.clone())], run).await?;
        if !found.concat().is_empty() {
            break;
        }
    }
    Ok(())
}
