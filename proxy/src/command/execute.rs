//! COM_STMT_EXECUTE: locates the parameters, then runs the statement like any other.

pub(super) mod inline_params;

use super::malformed::malformed_execute;
use crate::cached_plan::CachedPlan;
use crate::exec::Run;
use crate::exec::backend::bound_statement::{BoundStatement, statement_key};
use crate::exec::dispatch::planned_statement::PlannedText;
use crate::exec::session_state::prepare_context;
use crate::session::client_state::ClientState;
use crate::session::prepared_statements::ClientStatement;
use crate::session::{ExecError, ExecResult, Session};
use crate::statement;
use crate::worker::Worker;
use catalog::Catalog;
use router::bind::parameter_types::takes_values;
use router::parse::tokens::is_word;
use router::{Local, Plan};
use std::rc::Rc;
use wire::command::execute::Execute;

/// Executes a prepared statement.
pub(super) async fn run(session: &mut Session, body: &[u8]) -> ExecResult {
    let id = wire::command::execute::statement_id(body).map_err(malformed_execute)?;
    let statement = session.client.statements.get(id, "mysqld_stmt_execute")?;
    session.io.expect_results(statement.sent_columns.as_ref());
    let done = prepare_context::with_prepare_settings(
        session,
        &statement.text,
        &statement.settings,
        async |session| execute(session, &statement, body).await,
    )
    .await;
    // Discard long data even after an early failure, or it would become part of the next execution.
    session.client.statements.long.forget(statement.id);
    done
}

async fn execute(session: &mut Session, statement: &ClientStatement, body: &[u8]) -> ExecResult {
    let e = Execute::decode(body, statement.params).map_err(malformed_execute)?;
    let types = param_types(statement, e.types)?;
    let long = session.client.statements.long.take(statement.id)?;
    let bound = BoundStatement::new(statement.text.clone(), e.null_bitmap, types, e.values, long);
    let mut bound = bound.map_err(malformed_execute)?;
    bound.key = statement_key(
        &session.worker,
        &session.client,
        &statement.text,
        statement.database.on_servers(),
    );
    // A cursor request may be declined, and a cursor over DELETE ... RETURNING crashes MariaDB.
    let returns = |t: &sql::Token| is_word(&statement.text, *t, b"RETURNING");
    let has_cursor = e.flags != 0 && !statement.lexed.tokens.iter().any(returns);
    bound.cursor_owner = Some(statement);
    bound.flags = if has_cursor { e.flags } else { 0 };
    in_statement_database(session, statement, async |session, run| {
        run_bound(session, run, &bound).await
    })
    .await
}

/// Runs one execution, as text if a server cannot prepare the statement.
pub(super) async fn run_bound(
    session: &mut Session,
    run: Run<'_>,
    bound: &BoundStatement<'_>,
) -> ExecResult {
    let run = run.with_bound(Some(bound));
    // In other character sets, a quoted value could end early.
    let needs_text = run.plan.flags.needs_text_protocol
        && wire::charset::is_ascii_safe(session.client.settings.all.client_charset());
    if needs_text || !bound.params.is_empty() && takes_values(&run.plan.plan) {
        inline_params::run(session, run, bound).await
    } else {
        statement::run(session, run).await
    }
}

/// Returns the parameter types that the client sent with this execution or an earlier one.
pub(super) fn param_types(
    statement: &ClientStatement,
    sent: Option<&[u8]>,
) -> Result<Vec<u8>, ExecError> {
    if let Some(types) = sent {
        statement.types.borrow_mut().clear();
        statement.types.borrow_mut().extend_from_slice(types);
    }
    let types = statement.types.borrow().clone();
    if types.len() == statement.params * 2 {
        Ok(types)
    } else {
        Err(malformed_execute(wire::Malformed(
            "parameter types were never sent",
        )))
    }
}

/// Calls `execute` with the statement's current plan, in the database that it was prepared in.
pub(super) async fn in_statement_database(
    session: &mut Session,
    statement: &ClientStatement,
    execute: impl AsyncFnOnce(&mut Session, Run<'_>) -> ExecResult,
) -> ExecResult {
    session.begin_statement("Execute", &statement.text);
    // Unqualified names refer to the database that was current at prepare time.
    let current = std::mem::replace(&mut session.client.database, statement.database.clone());
    let catalog = session.worker.catalog();
    let plan = current_plan(&session.worker, &session.client, statement, &catalog);
    session.client.set_plan(&plan);
    let run = Run::new(&statement.text, &statement.lexed, &plan, &catalog);
    let done = execute(session, run).await;
    let uses = matches!(&plan.plan, Plan::Local(l) if matches!(**l, Local::Use(_)));
    if !uses {
        session.client.database = current;
    }
    done
}

/// Returns the plan of a prepared statement, replanning it if the catalog epoch has changed.
pub(super) fn current_plan(
    worker: &Worker,
    client: &ClientState,
    statement: &ClientStatement,
    catalog: &Catalog,
) -> Rc<CachedPlan> {
    if statement.plan.borrow().0 != catalog.epoch {
        let planned = PlannedText::again(worker, client, &statement.text, &statement.lexed);
        *statement.plan.borrow_mut() = (planned.catalog.epoch, planned.plan);
    }
    statement.plan.borrow().1.clone()
}
