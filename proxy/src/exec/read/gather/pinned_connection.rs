//! Runs a gather on the session's pinned connection, which holds its named locks.

use super::connection::{GatherConn, check_binlog_format};
use super::final_query::run_statement;
use super::row_copy;
use crate::exec::Run;
use crate::session::{ExecResult, Outcome, Session};
use errors::{AvailabilityError, ReadError};
use router::bind::gather::GatherRoute;

/// True if the rows can be read on other connections. Those would not see a transaction's changes, would wait
/// for its locks, and share no snapshot.
fn is_possible(s: &Session) -> bool {
    s.client.settings.autocommit
        && !s.client.transactions.consistent_read.is_on()
        && !s.branches.in_transaction()
        && s.branches.locked().next().is_none()
}

/// Runs a read that calls GET_LOCK or another named-lock function.
pub(super) async fn with_named_locks(
    s: &mut Session,
    route: &GatherRoute,
    statement: Run<'_>,
) -> ExecResult {
    if !is_possible(s) {
        return Err(ReadError::NamedLock.into());
    }
    let variables = statement.plan.flags.reads_user_variables;
    let branch = s
        .branches
        .acquire_to_read(&s.worker, &s.client, route.gather_shard, variables);
    branch.await?.pins.named_locks = true;
    run(s, route, statement).await
}

/// Copies the rows to the session's connection on the gather shard and runs the statement there.
async fn run(s: &mut Session, route: &GatherRoute, run: Run<'_>) -> ExecResult {
    let shard = route.gather_shard;
    let conn = s.branches.held(shard)?.conn()?;
    check_binlog_format(conn, &s.worker, shard).await?;
    let missing = AvailabilityError::UnexpectedState {
        what: "the pinned connection is missing",
    };
    let branch = s.branches.take(shard).ok_or(missing)?;
    // Until the connection is returned, the session's state on it counts as lost.
    let had_lost = std::mem::replace(&mut s.branches.lost_locks, true);
    let mut gather = GatherConn::from_session(s, branch)?;
    // Interrupting the statement in the middle of a response also closes the connection.
    let pinned = |s: &Session| s.branches.iter().filter(|b| !b.pins.is_empty()).count();
    let pinned_before = pinned(s);
    let gathered = row_copy::copy(s, &mut gather, route, None, run).await;
    let had_lost = had_lost || pinned(s) < pinned_before;
    let result = match gathered {
        Ok(_) => run_statement(s, &mut gather, run).await,
        Err(error) => Err(error),
    };
    if let Some(branch) = gather.into_branch(&s.worker).await {
        s.branches.put(branch);
        s.branches.lost_locks = had_lost;
    }
    result.map(|outcome| Outcome {
        shards: route.shards(),
        ..outcome
    })
}
