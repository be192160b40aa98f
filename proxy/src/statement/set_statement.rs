//! `SET STATEMENT variable = value FOR statement`, which drivers use for timeouts and row limits.

use crate::exec::backend::leased;
use crate::exec::dispatch::admission::{Executor, check_safe_update};
use crate::exec::dispatch::planned_statement::PlannedText;
use crate::exec::session_state::statement_variables::{cache_values, run_with_variables};
use crate::exec::system::stream_variables;
use crate::exec::transaction::read_isolation;
use crate::exec::{Run, any_shard};
use crate::session::{ExecError, ExecResult, Session};
use crate::worker::text_caches::Assigned;
use catalog::ShardId;
use errors::PrepareError;
use router::{Local, Operator, Plan};
use shard::commands::variable_literals::system_variables;
use sql::set::{Assignment, SetTarget};
use sql::{Op, Token, TokenKind};

/// Runs the inner statement, which starts at token `at`. A single-shard statement is sent together with the
/// prefix; otherwise the variables are set on the session while it runs.
pub(super) async fn run(
    session: &mut Session,
    at: usize,
    run: Run<'_>,
    statement: impl Executor,
) -> ExecResult {
    let planned = PlannedText::new(session, run.catalog, run.text_from(at))?;
    let inner = planned.in_place_of(run);
    let plan = inner.plan;
    // A constant prefix needs no session state, and the server cannot disagree about where it ends.
    let is_plain = is_constant(run.lexed.tokens.get(..at).unwrap_or_default());
    match &plan.plan {
        Plan::Query(f)
            if is_plain && f.is_sent_unchanged() && !stream_variables::may_be_in(inner) =>
        {
            let shard = match f.route(&inner.route_context(session)) {
                Ok(Operator::One(shard)) => shard,
                Ok(Operator::Any) => any_shard(session, run.catalog),
                _ => return with_variables(session, at, run, inner, statement).await,
            };
            session.client.authorize(run.catalog, &plan.privileges)?;
            check_safe_update(&session.worker, &plan.changes)?;
            let s = &mut **session.with_write_set(plan.changes.clone());
            // Send the whole text, with the inner statement's requirements for the connection.
            let whole = async |session: &mut Session| {
                run_on_shard(session, shard, Run { plan, ..run }).await
            };
            read_isolation::run_wrapped(s, inner, whole).await
        }
        _ => with_variables(session, at, run, inner, statement).await,
    }
}

async fn run_on_shard(session: &mut Session, shard: ShardId, run: Run<'_>) -> ExecResult {
    let done = leased::run(session, shard, None, run).await?;
    if !run.plan.flags.stored_code
        && let Some(branch) = session.branches.get(shard)
    {
        // The server has restored the variables.
        branch.conn()?.mark_state_known();
    }
    Ok(done)
}

/// Runs the statement with the variables set on the session, so that they apply on every shard it uses.
async fn with_variables(
    session: &mut Session,
    at: usize,
    run: Run<'_>,
    inner: Run<'_>,
    statement: impl Executor,
) -> ExecResult {
    let text = assignments(run, at);
    let known = session
        .worker
        .statement_variables
        .borrow()
        .get(text)
        .cloned();
    let assigned = match known {
        Some(assigned) => assigned,
        None => Box::pin(evaluate_assignments(session, text, run)).await?,
    };
    run_with_variables(session, &assigned, async |session| {
        statement(session, inner).await
    })
    .await
}

/// Returns the assignments between STATEMENT and FOR.
fn assignments<'a>(run: Run<'a>, at: usize) -> &'a [u8] {
    let tokens = &run.lexed.tokens;
    let start = tokens.get(2).map_or(0, |t| t.start as usize);
    let end = at.checked_sub(2).and_then(|i| tokens.get(i));
    let end = end.map_or(start, |t| t.end as usize);
    run.text.get(start..end).unwrap_or_default()
}

/// Has a server validate and evaluate the assignments. Uses a separate connection, so that the session's
/// transaction is not affected.
async fn evaluate_assignments(
    session: &mut Session,
    assignments: &[u8],
    run: Run<'_>,
) -> Result<Assigned, ExecError> {
    let text = String::from_utf8_lossy(assignments).into_owned();
    let sql = format!("SET SESSION {text}").into_bytes();
    let set = PlannedText::new(session, run.catalog, &sql)?;
    let names = session_variables(&set.plan.plan).ok_or(PrepareError::SetStatement {
        only: "session variables",
    })?;
    session.branches.release_idle();
    let query = async {
        let mut lease = session.lease_aside(any_shard(session, run.catalog)).await?;
        let conn = lease.conn()?;
        // Check separately: plain SET also accepts subqueries and other variables.
        conn.check_statement_variables(&text).await?;
        let values = match conn.set_session(&text).await {
            Ok(_) => system_variables(conn, &names).await,
            Err(e) => Err(e),
        };
        // Never return the connection to the pool with these variables, even after an error.
        lease.discard();
        values
    };
    let assigned: Assigned = session.cancellable(query).await??.into();
    if is_constant(&set.lexed.tokens) {
        cache_values(&session.worker, assignments, &assigned);
    }
    Ok(assigned)
}

/// Returns the variables that a SET assigns; `None` unless all are session variables.
fn session_variables(plan: &Plan) -> Option<Vec<String>> {
    let Plan::Local(local) = plan else {
        return None;
    };
    let Local::Set(list) = &**local else {
        return None;
    };
    let name = |a: &Assignment| match &a.target {
        SetTarget::Session(name) => Some(name.clone()),
        _ => None,
    };
    list.iter().map(name).collect()
}

/// Returns true if the values do not depend on the session.
fn is_constant(tokens: &[Token]) -> bool {
    let varies = |kind: TokenKind| {
        matches!(
            kind,
            TokenKind::UserVar | TokenKind::SysVar | TokenKind::Op(Op::LParen)
        )
    };
    !tokens.iter().any(|t| varies(t.kind))
}
