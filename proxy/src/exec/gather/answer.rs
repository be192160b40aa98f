//! The client's statement on the copies, and what its session learns from the answer.

use super::request;
use super::scratch::Scratch;
use crate::exec::relay::{RelayEnd, RelayError, RelayOptions, relay};
use crate::exec::request::Request;
use crate::exec::{Run, leased, user_variables};
use crate::session::outcome::{Conditions, Path};
use crate::session::waiting::{spawn_kill, unless_ended};
use crate::session::{Done, Outcome, Session, Stop};
use router::Traits;
use shard::ServerConn;
use sql::Statement;

/// Runs the client's statement on the scratch connection and passes its answer on.
pub(in crate::exec) async fn answer(s: &mut Session, scratch: &mut Scratch, run: Run<'_>) -> Done {
    let request = request::on_copies(s, scratch, run).await?;
    answer_by(s, scratch, (&request, 0), run).await
}

/// The same for a request that stands for the statement, of which so many warnings have come before.
pub(in crate::exec) async fn answer_by(
    s: &mut Session,
    scratch: &mut Scratch,
    (request, warnings_before): (&Request, u16),
    run: Run<'_>,
) -> Done {
    let mut traits = run.plan.traits;
    (traits.session_values, traits.diagnostics) = (false, false);
    let (pool, login) = scratch.origin()?;
    let conn = scratch.conn_for(&s.client)?;
    if traits.last_insert_id {
        conn.plan_last_insert_id(s.client.last.insert_id);
    }
    let queued = unless_ended(&s.worker, &s.io, &s.client.info, request.queue(conn)).await?;
    if let Err(err) = queued? {
        return Err(Stop::Server(err));
    }
    let options = RelayOptions {
        status_set: run.more | s.status(),
        warnings_before,
        ..Default::default()
    };
    if traits.writes_user_variables {
        // What stands in the queue then is this answer alone.
        s.io.flush().await.map_err(|_| Stop::Gone)?;
    }
    let mark = s.io.mark();
    let relayed = relay(&mut s.io, conn, &s.client.info, options, &pool).await;
    if let Err(RelayError::Gone) = relayed {
        // The client is gone, and the server does not notice.
        spawn_kill(login, conn.thread_id);
    }
    let end = relayed.map_err(|e| leased::relay_failed(e, conn))?;
    let learned = learn(s, conn, &end, traits, run).await;
    learned.map_err(|stop| {
        conn.dirty = true;
        if end.has_columns {
            // Rows are out, and nothing may follow their end.
            tracing::warn!("a shard failed when its rows had been passed on");
            return Stop::Gone;
        }
        s.io.rewind(mark);
        stop
    })
}

/// What the session learns from an answer that is passed on already, and from the connection behind it.
async fn learn(
    s: &mut Session,
    conn: &mut ServerConn,
    end: &RelayEnd,
    traits: Traits,
    run: Run<'_>,
) -> Done {
    let mut outcome = Outcome {
        path: Path::Several,
        ..Default::default()
    };
    if let Some(err) = &end.err {
        outcome.error = Some(Box::new(err.clone()));
    } else {
        outcome.row_count = Some(end.ok.as_ref().map_or(-1, |ok| ok.affected_rows as i64));
        outcome.found_rows = Some(end.rows);
        outcome.conditions = match (traits.calc_found_rows, end.warnings) {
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
        let sends_no_rows = traits.into_variables || run.plan.statement == Statement::Do;
        if sends_no_rows && !traits.calc_found_rows && ok.is_some() {
            // Of what goes into variables a server counts nothing where it needs no table.
            outcome.found_rows = conn.found_rows().await?;
        }
        if traits.sets_last_insert_id {
            outcome.insert_id = conn.last_insert_id().await?;
        }
    }
    if traits.writes_user_variables {
        // Some may have been assigned before an error.
        user_variables::take_from(
            (&s.worker, &mut s.client),
            conn,
            &user_variables::named(run),
        )
        .await?;
    }
    Ok(outcome)
}
