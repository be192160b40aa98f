//! Runs the client's statement on the temporary tables and updates the session from its response.

use super::connection::GatherConn;
use super::request;
use crate::exec::Run;
use crate::exec::backend::leased;
use crate::exec::backend::relay::{RelayEnd, RelayError, RelayOptions, relay};
use crate::exec::backend::request::Request;
use crate::exec::session_state::user_variables;
use crate::session::cancellation::spawn_kill;
use crate::session::outcome::{Conditions, Path};
use crate::session::{ExecError, ExecResult, Outcome, Session};
use router::StatementFlags;
use shard::ServerConn;

/// Runs the client's statement on the gather connection and relays its response.
pub(in crate::exec) async fn run_statement(
    s: &mut Session,
    gather: &mut GatherConn,
    run: Run<'_>,
) -> ExecResult {
    let request = request::build(s, gather, run).await?;
    run_request(s, gather, (&request, 0), run).await
}

/// Runs `request` in place of the client's statement and relays its response. `warnings_before` counts the
/// warnings that the statement has already raised.
pub(in crate::exec) async fn run_request(
    s: &mut Session,
    gather: &mut GatherConn,
    (request, warnings_before): (&Request, u16),
    run: Run<'_>,
) -> ExecResult {
    let mut flags = run.plan.flags;
    (flags.session_values, flags.diagnostics) = (false, false);
    let (pool, login) = gather.pool_and_login()?;
    let conn = gather.conn_for(&s.client)?;
    if flags.last_insert_id {
        conn.plan_last_insert_id(s.client.last.insert_id);
    }
    let queued = s.cancellable(request.queue(conn)).await?;
    if let Err(err) = queued? {
        return Err(ExecError::Server(err));
    }
    let options = RelayOptions {
        sink: run.sink,
        status_set: run.more | s.status(),
        warnings_before,
        ..Default::default()
    };
    if flags.writes_user_variables && run.sink.is_client() {
        // After the flush, the output queue holds only this response.
        s.io.flush().await.map_err(|_| ExecError::Gone)?;
    }
    let mark = s.io.mark();
    let relayed = relay(&mut s.io, conn, &s.client.info, options, &pool).await;
    if let Err(RelayError::Gone) = relayed {
        // The client has disconnected, which the server does not notice.
        spawn_kill(login, conn.thread_id);
    }
    let end = relayed.map_err(|e| leased::relay_failed(e, conn))?;
    let outcome = build_outcome(s, conn, &end, flags, run).await;
    outcome.map_err(|error| {
        conn.dirty = true;
        if !run.sink.is_client() {
            return error;
        }
        if end.has_columns {
            // The rows have been sent, and no packet may follow the end of a result set.
            tracing::warn!("shard failed after its rows were sent to the client");
            return ExecError::Gone;
        }
        s.io.rewind(mark);
        error
    })
}

/// Builds the statement's outcome from the relayed response and from the state of its connection.
async fn build_outcome(
    s: &mut Session,
    conn: &mut ServerConn,
    end: &RelayEnd,
    flags: StatementFlags,
    run: Run<'_>,
) -> ExecResult {
    let mut outcome = Outcome {
        path: Path::MultiShard,
        ..Default::default()
    };
    if let Some(err) = &end.err {
        outcome.error = Some(Box::new(err.clone()));
    } else {
        outcome.row_count = Some(end.ok.as_ref().map_or(-1, |ok| ok.affected_rows as i64));
        outcome.found_rows = Some(end.rows);
        outcome.conditions = match (flags.calc_found_rows, end.warnings) {
            (true, warnings) => {
                let found = conn.found_rows().await?;
                outcome.found_rows = Some(found.unwrap_or(end.rows));
                Conditions::Unfetched(warnings)
            }
            (false, 0) => Conditions::Cleared,
            (false, _) => crate::session::diagnostics::fetch(conn).await?.into(),
        };
        let ok = end.ok.as_ref();
        outcome.insert_id = ok.map(|ok| ok.last_insert_id).filter(|id| *id != 0);
        if flags.into_variables && !flags.calc_found_rows && ok.is_some() {
            // A server does not count the rows of an INTO variables query that needs no table.
            outcome.found_rows = conn.found_rows().await?;
        }
        if flags.sets_last_insert_id {
            outcome.insert_id = conn.last_insert_id().await?;
        }
    }
    if flags.writes_user_variables {
        // Some variables may have been assigned before an error.
        user_variables::sync_from(
            (&s.worker, &mut s.client),
            conn,
            &user_variables::names_in(run),
        )
        .await?;
    }
    Ok(outcome)
}
