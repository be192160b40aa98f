//! Entry point for queries and DML, from clients and from other parts of the proxy.

use super::admission::run_admitted;
use super::planned_statement::PlannedText;
use super::query_plan::run_with_fallbacks;
use super::temporary_join::TemporaryJoin;
use super::{insert, missing_object, replica_read, stored_functions};
use crate::exec::Run;
use crate::exec::session_state::{session_functions, set_var_hints, temporary_tables};
use crate::exec::system::{account_tables, server_tables, stream_variables, virtual_tables};
use crate::session::diagnostics::Diagnostics;
use crate::session::outcome::Conditions;
use crate::session::{ExecError, ExecResult, Session};
use errors::{AdminError, InsertError};
use router::{Local, Plan};

/// Checks privileges and traffic rules, then executes a query or DML statement.
pub(crate) async fn run(session: &mut Session, run: Run<'_>) -> ExecResult {
    run_admitted(session, run, execute).await
}

/// Executes a query or DML statement that has been admitted.
pub(crate) async fn execute(session: &mut Session, run: Run<'_>) -> ExecResult {
    if run.plan.flags.hints_variables && set_var_hints::needs_session(session, run) {
        return Box::pin(set_var_hints::run(session, run, run_substitute)).await;
    }
    if stream_variables::may_be_in(run) && matches!(&run.plan.plan, Plan::Query(_)) {
        let text = Box::pin(stream_variables::substitute(session, run)).await?;
        if text != run.text {
            return Box::pin(run_substitute(session, &text, run)).await;
        }
    }
    let is_routed = matches!(&run.plan.plan, Plan::Query(_) | Plan::Insert(_));
    let has_unknown_table = matches!(&run.plan.plan, Plan::Temporary(_));
    if (is_routed || has_unknown_table)
        && !run.plan.tables.is_empty()
        && session.branches.iter().any(|b| b.pins.may_have_tables())
    {
        Box::pin(temporary_tables::check_shadowed(&mut session.branches, run)).await?;
    }
    let flags = run.plan.flags;
    // Sequences count as non-deterministic.
    if (flags.stored_code || flags.non_deterministic) && !run.plan.tables.is_empty() {
        Box::pin(with_stored_objects(session, run)).await
    } else {
        dispatch_plan(session, run).await
    }
}

/// Executes a statement that may use stored functions or sequences, which the catalog does not track.
async fn with_stored_objects(session: &mut Session, run: Run<'_>) -> ExecResult {
    let replanned = stored_functions::plan(session, run).await?;
    let plan = replanned.as_deref().unwrap_or(run.plan);
    let done = dispatch_plan(session, Run { plan, ..run }).await;
    missing_object::clarify_error(&session.worker, done, run).await
}

async fn dispatch_plan(session: &mut Session, run: Run<'_>) -> ExecResult {
    match &run.plan.plan {
        Plan::Query(f) => {
            let replicas = replica_read::begin(session, run);
            let mut done = run_with_fallbacks(session, f, replicas, run).await;
            if let (Some(offset), Ok(outcome)) = (run.plan.offset, &mut done) {
                outcome.count_skipped(offset.rows(&run.route_context(session).args).unwrap_or(0));
            }
            done
        }
        Plan::Insert(_) if run.plan.flags.uses_session_values() => {
            Box::pin(with_session_values(session, run)).await
        }
        Plan::Insert(i) => Box::pin(insert::run(session, i, run)).await,
        Plan::Temporary(t) => match Box::pin(TemporaryJoin::plan(session, &t.table, run)).await? {
            Some(join) => Box::pin(dispatch_plan(session, join.in_place_of(run))).await,
            None => Err(t.refusal.clone().into()),
        },
        Plan::Refuse(r) => Err(r.clone().into()),
        _ => Box::pin(run_on_system_tables(session, run)).await,
    }
}

async fn run_on_system_tables(session: &mut Session, run: Run<'_>) -> ExecResult {
    let mut warnings = Diagnostics::default();
    let text = system_table_query(session, run, &mut warnings).await?;
    if let Some(running) = &mut session.client.statement.running {
        running.added_warnings = running
            .added_warnings
            .saturating_add(warnings.count() as u16);
    }
    let mut outcome =
        run_substitute(session, &text.ok_or(AdminError::UnsupportedStatement)?, run).await?;
    if warnings.count() > 0 && outcome.error.is_none() {
        if let Conditions::Known(others) = std::mem::take(&mut outcome.conditions) {
            warnings.add(*others);
        }
        outcome.conditions = warnings.into();
    }
    Ok(outcome)
}

/// Rewrites a query on system tables that no shard has, embedding their current rows. Returns `None` for any
/// other statement.
pub(crate) async fn system_table_query(
    session: &mut Session,
    run: Run<'_>,
    warnings: &mut Diagnostics,
) -> Result<Option<Vec<u8>>, ExecError> {
    let Plan::Local(local) = &run.plan.plan else {
        return Ok(None);
    };
    Ok(match &**local {
        Local::AccountTables(names) => Some(account_tables::rewrite_query(
            &session.worker,
            &session.client,
            names,
            run,
        )),
        Local::ServerTables(names) => {
            Some(server_tables::rewrite_query(session, names, run, warnings).await?)
        }
        Local::VirtualTables(names) => {
            Some(virtual_tables::rewrite_query(session, names, run, warnings).await?)
        }
        _ => None,
    })
}

/// Substitutes the values of USER() and similar functions in an INSERT ... VALUES, and replans it.
async fn with_session_values(session: &mut Session, run: Run<'_>) -> ExecResult {
    let text = session_functions::replace(
        &session.worker,
        &session.client,
        run.text,
        &run.lexed.tokens,
    );
    if text == run.text {
        return Err(InsertError::InsertSessionFunction.into());
    }
    run_substitute(session, &text, run).await
}

/// Plans, admits and runs `text` in place of the client's statement, with the same parameters.
pub(crate) async fn run_substitute(session: &mut Session, text: &[u8], run: Run<'_>) -> ExecResult {
    let planned = PlannedText::current(session, text)?;
    let bound = run.bound.map(|bound| bound.for_substitute(text));
    let substitute = planned.in_place_of(run).with_bound(bound.as_ref());
    let done = Box::pin(self::run(session, substitute)).await;
    // Statistics attribute the execution to the client's statement.
    session.client.set_plan(run.plan);
    done
}
