//! Runs the client's statement on the temporary tables and updates the session from its response.

use super::connection::GatherConn;
use super::request;
use crate::exec::Run;
use crate::exec::backend::leased;
use crate::exec::backend::relay::{RelayEnd, RelayOptions};
use crate::exec::backend::request::Request;
use crate::exec::session_state::user_variables;
use crate::session::client_state::ClientState;
use crate::session::outcome::Path;
use crate::session::{ExecError, ExecResult, Outcome, Session};
use crate::worker::Worker;
use router::StatementFlags;
use shard::ServerConn;

/// Runs the client's statement on the gather connection and relays its response.
pub(in crate::exec) async fn run_statement(
    session: &mut Session,
    gather: &mut GatherConn,
    run: Run<'_>,
) -> ExecResult {
    let request = request::build(session, gather, run).await?;
    run_request(session, gather, &request, 0, run).await
}

/// Runs `request` in place of the client's statement and relays its response. `warnings_before` counts the
/// warnings that the statement has already raised.
pub(in crate::exec) async fn run_request(
    session: &mut Session,
    gather: &mut GatherConn,
    request: &Request,
    warnings_before: u16,
    run: Run<'_>,
) -> ExecResult {
    let mut flags = run.plan.flags;
    flags.session_values = false;
    flags.diagnostics = false;
    let (pool, _) = gather.pool_and_login()?;
    let conn = gather.conn_for(&session.client)?;
    if flags.last_insert_id {
        conn.plan_last_insert_id(session.client.last.insert_id);
    }
    let queued = session.cancellable(request.queue(conn)).await?;
    queued?.map_err(ExecError::Server)?;
    let options = RelayOptions {
        sink: run.sink,
        status_set: run.more | session.status(),
        warnings_before,
        ..Default::default()
    };
    let end =
        leased::relay_aside(&mut session.io, conn, &session.client.info, options, &pool).await?;
    let outcome = build_outcome(&session.worker, &mut session.client, conn, &end, flags, run).await;
    outcome.map_err(|error| {
        conn.dirty = true;
        if run.sink.is_client() && end.has_columns {
            // The rows have been sent, and no packet may follow the end of a result set.
            tracing::warn!("shard failed after its rows were sent to the client");
            return ExecError::Gone;
        }
        error
    })
}

/// Builds the statement's outcome from the relayed response and from the state of its connection.
async fn build_outcome(
    worker: &Worker,
    client: &mut ClientState,
    conn: &mut ServerConn,
    end: &RelayEnd,
    flags: StatementFlags,
    run: Run<'_>,
) -> ExecResult {
    let mut outcome = Outcome {
        path: Path::MultiShard,
        bytes: 0,
        ..end.outcome()
    };
    if end.err.is_none() {
        outcome.found_rows = Some(end.rows);
        leased::read_conditions(conn, end, flags, &mut outcome).await?;
        if flags.into_variables && !flags.calc_found_rows && end.ok.is_some() {
            // A server does not count the rows of an INTO variables query that needs no table.
            outcome.found_rows = conn.found_rows().await?;
        }
        if flags.sets_last_insert_id {
            outcome.insert_id = conn.last_insert_id().await?;
        }
    }
    if flags.writes_user_variables {
        // Some variables may have been assigned before an error.
        user_variables::sync_from(worker, client, conn, &user_variables::names_in(run)).await?;
    }
    Ok(outcome)
}
