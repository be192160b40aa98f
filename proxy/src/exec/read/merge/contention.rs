//! Serializes sessions that compete for the same first rows. On a single server they queue on the first row;
//! across shards each could lock rows on a different shard and deadlock. A statement that has seen contention
//! therefore locks one agreed row first.

use super::request::request;
use super::shard_reads::first_cells;
use crate::exec::Run;
use crate::session::{ExecError, Session};
use crate::worker::Worker;
use router::bind::merge::MergeRoute;
use router::bind::merge::locking_read::LockProbe;
use std::time::{Duration, Instant};

/// How long a statement counts as contended.
const CONTENDED_FOR: Duration = Duration::from_secs(60);
/// Maximum number of contended statements that a worker remembers.
const CONTENDED_MAX: usize = 10_000;

/// Marks a statement as contended: its first rows changed before they were locked, or it was a deadlock
/// victim.
pub(super) fn note(worker: &Worker, run: Run<'_>) {
    let mut known = worker.contended.borrow_mut();
    if known.len() >= CONTENDED_MAX {
        known.clear();
    }
    known.insert(
        (run.plan.digest.id, run.plan.tables.to_vec()),
        Instant::now(),
    );
}

/// If the statement was recently contended, locks the first row of the first shard that has one.
pub(super) async fn queue(
    session: &mut Session,
    route: &MergeRoute,
    first: &LockProbe,
    run: Run<'_>,
) -> Result<(), ExecError> {
    let statement = (run.plan.digest.id, run.plan.tables.to_vec());
    let noted = session.worker.contended.borrow().get(&statement).copied();
    if noted.is_none_or(|at| at.elapsed() >= CONTENDED_FOR) {
        return Ok(());
    }
    let text = first.locking(1);
    let read = request(&session.worker, &session.client, &text, route, run);
    for n in 0..route.shards.len() {
        let found = first_cells(session, route, &[(n, read.clone())], run).await?;
        if !found.concat().is_empty() {
            break;
        }
    }
    Ok(())
}
