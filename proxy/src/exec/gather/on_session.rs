//! A gather on the session's own connection, where its temporary tables or its named locks are.

use super::answer::answer;
use super::rows;
use super::scratch::{Scratch, keep_out_of_the_log};
use crate::exec::Run;
use crate::session::transaction::{Open, Transaction};
use crate::session::{Done, Outcome, Session, Stop};
use errors::{AvailabilityError, ReadError};
use router::plan::gather::GatherRoute;
use shard::Begin;

/// Rows are read over other connections: these see nothing of a transaction, wait for its locks, and have no
/// moment in common.
pub(in crate::exec) fn is_possible(s: &Session) -> bool {
    s.client.settings.autocommit
        && !s.client.transactions.consistent_read
        && !s.branches.in_transaction()
        && s.branches.locked().next().is_none()
}

/// Runs a read with GET_LOCK or the like.
pub(super) async fn with_named_locks(
    s: &mut Session,
    route: &GatherRoute,
    statement: Run<'_>,
) -> Done {
    if !is_possible(s) {
        return Err(ReadError::NamedLock.into());
    }
    let variables = statement.plan.traits.reads_user_variables;
    let keeper = s
        .branches
        .acquire_to_read(&s.worker, &s.client, route.scratch, variables);
    keeper.await?.pins.named_locks = true;
    run(s, route, statement).await
}

/// Copies the rows to the session's connection to the route's shard, and runs the statement there.
pub(in crate::exec) async fn run(s: &mut Session, route: &GatherRoute, run: Run<'_>) -> Done {
    let home = route.scratch;
    let conn = s.branches.held(home)?.conn()?;
    keep_out_of_the_log(conn, &s.worker, home).await?;
    let lost = AvailabilityError::Disconnected;
    let branch = s.branches.take(home).ok_or(lost)?;
    // Until it is back, the session has lost what it has there.
    let had_lost = std::mem::replace(&mut s.branches.lost_locks, true);
    let mut scratch = Scratch::of_session(s, branch)?;
    // Who ends it in the middle of an answer ends the connection with it.
    let pinned = |s: &Session| s.branches.iter().filter(|b| !b.pins.is_empty()).count();
    let pinned_before = pinned(s);
    let filled = fill(s, &mut scratch, route, run).await;
    let had_lost = had_lost || pinned(s) < pinned_before;
    let done = match filled {
        Ok(()) => answer(s, &mut scratch, run).await,
        Err(stop) => Err(stop),
    };
    if let Some(branch) = scratch.give_back(&s.worker).await {
        s.branches.put(branch);
        s.branches.lost_locks = had_lost;
    }
    done.map(|outcome| Outcome {
        shards: route.shards(),
        ..outcome
    })
}

/// Shared locks hold until all rows are read. That takes a transaction, whose waits are watched for deadlocks
/// too; on the shard of the copies it has another connection.
async fn fill(
    s: &mut Session,
    scratch: &mut Scratch,
    route: &GatherRoute,
    run: Run<'_>,
) -> Result<(), Stop> {
    let shares = route.locks_rows() && !run.plan.traits.locking;
    if shares {
        s.branches.transaction = Transaction::Open(Open::by(Begin {
            snapshot: false,
            read_only: Some(true),
        }));
    }
    let filled = rows::copy(s, scratch, (route, None), run).await;
    if shares {
        s.branches.rollback_all().await;
        if filled.is_ok() {
            // Its connections go to other sessions, whose waits must not count as those of this statement.
            s.branches.watch = None;
        }
        s.branches.release_idle();
    }
    filled.map(drop)
}
