//! Entry point for queries and DML, from clients and from other parts of the proxy.

use super::admission::run_admitted;
use super::planned_statement::PlannedText;
use super::query_plan::run_with_fallbacks;
use super::temporary_join::TemporaryJoin;
use super::{insert, missing_object, replica_read, stored_functions};
use crate::exec::Run;
use crate::exec::session_state::{session_functions, set_var_hints, temporary_tables};
use crate::exec::system::{account_tables, server_tables, virtual_tables};
use crate::exec::transaction::control;
use crate::session::diagnostics::Diagnostics;
use crate::session::outcome::Conditions;
use crate::session::{ExecError, ExecResult, Session};
use errors::{AdminError, InsertError};
use router::{Local, Plan};

/// Checks privileges and traffic rules, then executes a query or DML statement.
pub(crate) async fn run(s: &mut Session, run: Run<'_>) -> ExecResult {
    run_admitted(s, run, execute).await
}

/// Executes a query or DML statement that has been admitted.
pub(crate) async fn execute(s: &mut Session, run: Run<'_>) -> ExecResult {
    if run.plan.flags.hints_variables && set_var_hints::needs_session(s, run) {
        return Box::pin(set_var_hints::run(s, run, run_substitute)).await;
    }
    let is_routed = matches!(&run.plan.plan, Plan::Query(_) | Plan::Insert(_));
    let has_unknown_table = matches!(&run.plan.plan, Plan::Temporary(_));
    if (is_routed || has_unknown_table) && !run.plan.tables.is_empty() {
        if s.branches.iter().any(|b| b.pins.may_have_tables()) {
            Box::pin(temporary_tables::check_shadowed(s, run)).await?;
        }
        if s.client.transactions.consistent_read.is_on() {
            Box::pin(control::begin_with_snapshot(s, run)).await?;
        }
    }
    let flags = run.plan.flags;
    // Sequences count as non-deterministic.
    if (flags.stored_code || flags.non_deterministic) && !run.plan.tables.is_empty() {
        Box::pin(with_stored_objects(s, run)).await
    } else {
        dispatch_plan(s, run).await
    }
}

/// Executes a statement that may use stored functions or sequences, which the catalog does not track.
async fn with_stored_objects(s: &mut Session, run: Run<'_>) -> ExecResult {
    let replanned = stored_functions::plan(s, run).await?;
    let plan = replanned.as_deref().unwrap_or(run.plan);
    let done = dispatch_plan(s, Run { plan, ..run }).await;
    missing_object::clarify_error(s, done, run).await
}

async fn dispatch_plan(s: &mut Session, run: Run<'_>) -> ExecResult {
    match &run.plan.plan {
        Plan::Query(f) => {
            let replicas = replica_read::begin(s, run);
            let mut done = run_with_fallbacks(s, f, replicas, run).await;
            if let (Some(offset), Ok(outcome)) = (run.plan.offset, &mut done) {
                outcome.count_skipped(offset.rows(&run.route_context(s).args).unwrap_or(0));
            }
            done
        }
        Plan::Insert(_) if run.plan.flags.uses_session_values() => {
            Box::pin(with_session_values(s, run)).await
        }
        Plan::Insert(i) => Box::pin(insert::run(s, i, run)).await,
        Plan::Temporary(t) => match Box::pin(TemporaryJoin::plan(s, &t.table, run)).await? {
            Some(join) => Box::pin(dispatch_plan(s, join.in_place_of(run))).await,
            None => Err(t.refusal.clone().into()),
        },
        Plan::Refuse(r) => Err(r.clone().into()),
        _ => Box::pin(run_on_system_tables(s, run)).await,
    }
}

async fn run_on_system_tables(s: &mut Session, run: Run<'_>) -> ExecResult {
    let mut warnings = Diagnostics::default();
    let text = system_table_query(s, run, &mut warnings).await?;
    if let Some(running) = &mut s.client.statement.running {
        running.added_warnings = running
            .added_warnings
            .saturating_add(warnings.count() as u16);
    }
    let mut outcome =
        run_substitute(s, &text.ok_or(AdminError::UnsupportedStatement)?, run).await?;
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
    s: &mut Session,
    run: Run<'_>,
    warnings: &mut Diagnostics,
) -> Result<Option<Vec<u8>>, ExecError> {
    let Plan::Local(local) = &run.plan.plan else {
        return Ok(None);
    };
    Ok(match &**local {
        Local::AccountTables(names) => Some(account_tables::rewrite_query(s, names, run)),
        Local::ServerTables(names) => {
            Some(server_tables::rewrite_query(s, names, run, warnings).await?)
        }
        Local::VirtualTables(names) => {
            Some(virtual_tables::rewrite_query(s, names, run, warnings).await?)
        }
        _ => None,
    })
}

/// Substitutes the values of USER() and similar functions in an INSERT ... VALUES, and replans it.
async fn with_session_values(s: &mut Session, run: Run<'_>) -> ExecResult {
    let text = session_functions::replace(s, run.text, &run.lexed.tokens);
    if text == run.text {
        return Err(InsertError::InsertSessionFunction.into());
    }
    run_substitute(s, &text, run).await
}

/// Plans, admits and runs `text` in place of the client's statement, with the same parameters.
pub(crate) async fn run_substitute(s: &mut Session, text: &[u8], run: Run<'_>) -> ExecResult {
    let planned = PlannedText::current(s, text)?;
    let bound = run.bound.map(|bound| bound.for_substitute(text));
    let substitute = planned.in_place_of(run).with_bound(bound.as_ref());
    let done = Box::pin(self::run(s, substitute)).await;
    // Statistics attribute the execution to the client's statement.
    s.client.set_plan(run.plan);
    done
}
