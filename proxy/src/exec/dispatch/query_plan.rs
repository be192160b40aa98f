//! Executes a query plan: routes it by the values of this execution and runs the resulting operator.

use super::{cross_shard, replica_read};
use crate::exec::backend::cursor::close_cursor;
use crate::exec::backend::{collation_weights, leased, pipelined};
use crate::exec::dml::lookup;
use crate::exec::session_state::internal_role;
use crate::exec::system::schema_tables;
use crate::exec::transaction::procedure_check;
use crate::exec::{Run, any_shard, shard_without_tables};
use crate::session::{ExecResult, Session};
use crate::worker::failover_buffer::Progress;
use errors::{Cause, ReadError};
use router::bind::lookup::LookupRoute;
use router::{Operator, QueryPlan, Refusal, Target};
use std::pin::Pin;

/// Routes a query plan and runs the chosen operator.
pub(crate) async fn run_query_plan(s: &mut Session, f: &QueryPlan, run: Run<'_>) -> ExecResult {
    if s.branches.next.is_some() && run.plan.flags.keeps_conditions && !s.branches.in_transaction()
    {
        // As on a server, a statement that opens no table does not consume SET TRANSACTION.
        let next = s.branches.next.take();
        let done = Box::pin(run_query_plan(s, f, run)).await;
        s.branches.next = next;
        return done;
    }
    let mut routed = route(s, f, run);
    if run.plan.text_keys.has_misses() {
        let any = any_shard(s, run.catalog);
        if collation_weights::fetch_missing(&s.worker, run.catalog, any).await {
            routed = route(s, f, run);
        }
    }
    if let Some(bound) = run.bound
        && declines_cursor(s, &routed, run)
    {
        // A cursor request is only a hint: a server may return all rows instead, and signals that it did.
        close_cursor(s, bound.statement);
        let bound = Some(&bound.without_cursor());
        return Box::pin(run_query_plan(s, f, Run { bound, ..run })).await;
    }
    let mut routed = routed?;
    if matches!(
        routed,
        Operator::Scatter(_) | Operator::Merge(_) | Operator::Lookup(_)
    ) && let Some(shard) = lookup::shard_of_reread(s, f, run)
    {
        routed = Operator::One(shard);
    }
    if internal_role::has_internal_steps(&routed, run)
        && let Some(role) = Box::pin(internal_role::needed(s, run)).await?
    {
        let statement = async |s: &mut Session| Box::pin(run_query_plan(s, f, run)).await;
        return Box::pin(internal_role::run(s, role, statement)).await;
    }
    if s.worker.may_fail_over() && needs_cross_shard_admission(s, &routed) {
        Box::pin(s.branches.admit_cross_shard(&s.worker, &mut s.client)).await;
    }
    let shard = match routed {
        Operator::One(shard) if f.tables.is_empty() => {
            shard_without_tables(s, run.catalog, f, shard)
        }
        Operator::One(shard) => shard,
        Operator::Any => any_shard(s, run.catalog),
        Operator::Lookup(both) => return Box::pin(run_lookup(s, f, *both, run)).await,
        cross_shard => {
            return Box::pin(cross_shard::run(s, f, cross_shard, (run, run_boxed))).await;
        }
    };
    if run.plan.flags.may_show_sizes {
        let edits = f.schema_edits(run.catalog, &run.route_context(s).args);
        if !edits.is_empty() && !run.wants_cursor() {
            return Box::pin(schema_tables::run(s, shard, edits, run)).await;
        }
    }
    if run.plan.flags.runs_statements && !run.plan.routines.preserves_transaction {
        let text = (run.text, &run.lexed.tokens[..]);
        Box::pin(procedure_check::check(s, shard, text)).await?;
    }
    let replica = s.client.replica_for(&s.worker, shard);
    if (replica.is_some() || !s.worker.is_buffering(shard, Progress::Starting))
        && let Some(pipe) = pipelined::pipeline(s, (shard, replica.as_deref()), f, run)
    {
        let _using = s.worker.use_primary(Some(shard), &s.client.info);
        if let Some(outcome) = pipelined::run(s, &pipe, shard, run).await? {
            *s.client.statement.has_read_replica.get_mut() |= replica.is_some();
            return Ok(outcome);
        }
    }
    Box::pin(leased::run(s, shard, f.pin, run)).await
}

/// [`run_query_plan`] for the inputs of operators.
fn run_boxed<'a>(
    s: &'a mut Session,
    f: &'a QueryPlan,
    run: Run<'a>,
) -> Pin<Box<dyn Future<Output = ExecResult> + 'a>> {
    Box::pin(run_query_plan(s, f, run))
}

async fn run_lookup(
    s: &mut Session,
    f: &QueryPlan,
    (route, fallback): (LookupRoute, Operator),
    run: Run<'_>,
) -> ExecResult {
    if let Some(done) = Box::pin(lookup::run(s, f, &route, run)).await {
        return done;
    }
    s.branches.release_idle();
    Box::pin(cross_shard::run(s, f, fallback, (run, run_boxed))).await
}

/// Chooses the operator. The arguments of a routine may be user variables of the session.
fn route(s: &Session, f: &QueryPlan, run: Run<'_>) -> Result<Operator, Refusal> {
    let cx = run.route_context(s);
    let Target::Routine(target) = &f.target else {
        return f.route(&cx);
    };
    let mut pins = s.branches.iter().map(|b| &b.pins);
    let are_known = pins.all(|pins| !pins.user_variables && !pins.local_variables);
    let variable = |name: &str| {
        let literal = s.client.settings.all.get(name).unwrap_or("NULL");
        are_known.then(|| literal.to_string())
    };
    target.shard(&cx.args, &variable).map(Operator::One)
}

/// Returns true if the operator may use several primaries and has not waited for their switchovers yet.
fn needs_cross_shard_admission(s: &Session, operator: &Operator) -> bool {
    !matches!(operator, Operator::One(_) | Operator::Any)
        && s.client.statement.cross_shard_use.is_none()
        && !replica_read::avoids_primaries(s, operator)
}

/// Returns true if a requested cursor would span shards, pin the session to a replica, or keep the rows from
/// a sink in the proxy.
fn declines_cursor(s: &Session, routed: &Result<Operator, Refusal>, run: Run<'_>) -> bool {
    match routed {
        Ok(_) => run.wants_cursor() && (s.branches.is_on_replica() || !run.sink.is_client()),
        Err(refusal) => matches!(refusal.cause(), Cause::Read(ReadError::Cursor)),
    }
}
