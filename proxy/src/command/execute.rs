//! COM_STMT_EXECUTE: locates the parameters, then runs the statement like any other.

pub(super) mod inline_params;

use super::malformed::malformed_execute;
use crate::cached_plan::CachedPlan;
use crate::exec;
use crate::exec::Run;
use crate::exec::backend::bound_statement::{BoundStatement, statement_key};
use crate::exec::session_state::prepare_context;
use crate::exec::sink::client::ClientSink;
use crate::session::long_data::long_value;
use crate::session::prepared_statements::ClientStatement;
use crate::session::{ExecError, ExecResult, Session};
use crate::statement;
use catalog::Catalog;
use router::bind::args::ParamRef;
use router::bind::parameter_types::takes_values;
use router::parse::tokens::is_word;
use router::{Local, Plan};
use std::rc::Rc;
use std::sync::Arc;
use wire::command::execute::{BoundParam, Execute, locate_params};

/// Executes a prepared statement.
pub(super) async fn run(s: &mut Session, body: &[u8]) -> ExecResult {
    let id = wire::command::execute::statement_id(body).map_err(malformed_execute)?;
    let statement = s.client.statements.get(id, "mysqld_stmt_execute")?;
    s.io.expect_results(statement.sent_columns.as_ref());
    let done = prepare_context::with_prepare_settings(
        s,
        (&statement.text, &statement.settings),
        async |s| execute(s, &statement, body).await,
    )
    .await;
    // Discard long data even after an early failure, or it would become part of the next execution.
    s.client.statements.long.forget(statement.id);
    done
}

async fn execute(s: &mut Session, statement: &ClientStatement, body: &[u8]) -> ExecResult {
    let e = Execute::decode(body, statement.params).map_err(malformed_execute)?;
    let types = param_types(statement, e.types)?;
    let long = s.client.statements.long.take(statement.id)?;
    let is_long = |i: usize| long_value(&long, i).is_some();
    let params = locate_params(e.null_bitmap, &types, e.values, is_long);
    let params = params.map_err(malformed_execute)?;
    let refs = param_refs(&params, e.values)?;
    let key = statement_key(s, &statement.text, statement.database.on_servers());
    // A cursor request may be declined, and a cursor over DELETE ... RETURNING crashes MariaDB.
    let returns = |t: &sql::Token| is_word(&statement.text, *t, b"RETURNING");
    let has_cursor = e.flags != 0 && !statement.lexed.tokens.iter().any(returns);
    let bound = BoundStatement {
        statement,
        params,
        refs,
        nulls: e.null_bitmap,
        values: e.values,
        types,
        long,
        flags: if has_cursor { e.flags } else { 0 },
        has_declined_cursor: false,
        key,
    };
    in_statement_database(s, statement, async |s, plan, catalog| {
        let run = Run {
            text: &statement.text,
            lexed: &statement.lexed,
            bound: Some(&bound),
            more: 0,
            sink: &ClientSink,
            plan,
            catalog,
        };
        run_bound(s, run, &bound).await
    })
    .await
}

/// Runs one execution, as text if a server cannot prepare the statement.
pub(super) async fn run_bound(
    s: &mut Session,
    run: Run<'_>,
    bound: &BoundStatement<'_>,
) -> ExecResult {
    // In other character sets, a quoted value could end early.
    let needs_text = run.plan.flags.needs_text_protocol
        && wire::charset::is_ascii_safe(s.client.settings.all.client_charset());
    if needs_text || !bound.params.is_empty() && takes_values(&run.plan.plan) {
        inline_params::run(s, run, bound).await
    } else {
        statement::run(s, run).await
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

/// Converts parameters to the form that the router reads.
pub(super) fn param_refs<'v>(
    params: &[BoundParam],
    values: &'v [u8],
) -> Result<Vec<ParamRef<'v>>, ExecError> {
    let mut refs = Vec::with_capacity(params.len());
    for p in params {
        refs.push(p.value(values).map_err(malformed_execute)?.into());
    }
    Ok(refs)
}

/// Calls `run` with the statement's current plan, in the database that it was prepared in.
pub(super) async fn in_statement_database(
    s: &mut Session,
    statement: &ClientStatement,
    run: impl AsyncFnOnce(&mut Session, &Rc<CachedPlan>, &Arc<Catalog>) -> ExecResult,
) -> ExecResult {
    s.begin_statement("Execute", &statement.text);
    // Unqualified names refer to the database that was current at prepare time.
    let current = std::mem::replace(&mut s.client.database, statement.database.clone());
    let catalog = s.worker.catalog();
    let plan = current_plan(s, statement, &catalog);
    s.client.set_plan(&plan);
    let done = run(s, &plan, &catalog).await;
    let uses = matches!(&plan.plan, Plan::Local(l) if matches!(**l, Local::Use(_)));
    if !uses {
        s.client.database = current;
    }
    done
}

/// Returns the plan of a prepared statement, replanning it if the catalog epoch has changed.
pub(super) fn current_plan(
    s: &Session,
    statement: &ClientStatement,
    catalog: &Catalog,
) -> Rc<CachedPlan> {
    if statement.plan.borrow().0 != catalog.epoch {
        let (text, lexed) = (&statement.text, &statement.lexed);
        let (plan, _) = exec::replan(&s.worker, &s.client, catalog, text, lexed);
        *statement.plan.borrow_mut() = (catalog.epoch, plan);
    }
    statement.plan.borrow().1.clone()
}
