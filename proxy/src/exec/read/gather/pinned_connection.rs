//! Runs a gather on the session's pinned connection, which holds its named locks.

use super::connection::{GatherConn, Owner, check_binlog_format};
use super::final_query::run_statement;
use super::row_copy;
use crate::exec::Run;
use crate::session::branches::Branches;
use crate::session::client_state::{ClientState, ConsistentRead};
use crate::session::settings::UserVariables;
use crate::session::{ExecResult, Outcome, Session};
use errors::{AvailabilityError, ReadError};
use router::bind::gather::GatherRoute;

/// True if the rows can be read on other connections. Those would not see a transaction's changes, would wait
/// for its locks, and share no snapshot.
fn is_possible(client: &ClientState, branches: &Branches) -> bool {
    client.settings.autocommit
        && client.consistent_read() != ConsistentRead::On
        && !branches.in_transaction()
        && branches.locked().next().is_none()
}

/// Runs a read that calls GET_LOCK or another named-lock function.
pub(super) async fn with_named_locks(
    session: &mut Session,
    route: &GatherRoute,
    statement: Run<'_>,
) -> ExecResult {
    if !is_possible(&session.client, &session.branches) {
        return Err(ReadError::NamedLock.into());
    }
    let variables = UserVariables::needed_if(statement.plan.flags.reads_user_variables);
    let branch = session.acquire_to_read(route.gather_shard, variables);
    branch.await?.pins.named_locks = true;
    run(session, route, statement).await
}

/// Copies the rows to the session's connection on the gather shard and runs the statement there.
async fn run(session: &mut Session, route: &GatherRoute, run: Run<'_>) -> ExecResult {
    let shard = route.gather_shard;
    let conn = session.branches.held(shard)?.conn()?;
    check_binlog_format(conn, &session.worker, shard).await?;
    let missing = AvailabilityError::UnexpectedState {
        what: "the pinned connection is missing",
    };
    let branch = session.branches.take(shard).ok_or(missing)?;
    // Until the connection is returned, the session's state on it counts as lost.
    let had_lost = std::mem::replace(&mut session.branches.lost_locks, true);
    let mut gather = GatherConn::new(&session.worker, &session.client, Owner::Session(branch))?;
    // Interrupting the statement in the middle of a response also closes the connection.
    let pinned = |session: &Session| {
        session
            .branches
            .iter()
            .filter(|b| !b.pins.is_empty())
            .count()
    };
    let pinned_before = pinned(session);
    let gathered =
        row_copy::copy(session, std::slice::from_mut(&mut gather), route, None, run).await;
    let had_lost = had_lost || pinned(session) < pinned_before;
    let result = match gathered {
        Ok(_) => run_statement(session, &mut gather, run).await,
        Err(error) => Err(error),
    };
    if let Some(branch) = gather.into_branch(&session.worker).await {
        session.branches.put(branch);
        session.branches.lost_locks = had_lost;
    }
    result.map(|outcome| Outcome {
        shards: route.shards(),
        ..outcome
    })
}
