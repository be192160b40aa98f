//! Executes a query plan. This is the one loop that chooses an operator and falls back to the next.

use super::attempts::Attempts;
use super::plan_choice::context;
use super::replica_read::{self, ReplicaRead};
use super::temporary_join::{TemporaryJoin, missed_table};
use crate::exec::backend::cursor::close_cursor;
use crate::exec::backend::{collation_weights, leased, pipelined};
use crate::exec::dml::lookup;
use crate::exec::system::schema_tables;
use crate::exec::transaction::procedure_check;
use crate::exec::{Run, any_shard, shard_without_tables};
use crate::session::{ExecResult, Session, shard_error};
use crate::worker::failover_buffer::Progress;
use catalog::ShardId;
use errors::{Cause, ReadError};
use futures_util::future::LocalBoxFuture;
use router::plan::select::strategy::PlanChoice;
use router::{Operator, Plan, QueryPlan, Refusal, Target};

/// Runs a query plan on the instances that the enclosing statement uses.
pub(crate) fn run_query_plan<'a>(
    s: &'a mut Session,
    f: &'a QueryPlan,
    run: Run<'a>,
) -> LocalBoxFuture<'a, ExecResult> {
    Box::pin(run_with_fallbacks(s, f, None, run))
}

/// Binds and runs operators until one produces the result or fails. Each round rules something out: a
/// strategy, the cached estimates, the replicas, or a plan that lacks a temporary table of the session.
pub(super) async fn run_with_fallbacks(
    s: &mut Session,
    f: &QueryPlan,
    mut replicas: Option<ReplicaRead>,
    run: Run<'_>,
) -> ExecResult {
    // As on a server, a statement that opens no table does not consume SET TRANSACTION.
    let keeps_next = run.plan.flags.keeps_conditions && !s.branches.in_transaction();
    let next = s.branches.next.take_if(|_| keeps_next);
    let mut without_cursor = None;
    let mut join: Option<TemporaryJoin> = None;
    let mut attempts: Option<Box<Attempts>> = None;
    let bound = run.bound;
    let done = loop {
        let run = join.as_ref().map_or(run, |join| join.in_place_of(run));
        let f = match &run.plan.plan {
            Plan::Query(replanned) if join.is_some() => replanned,
            _ => f,
        };
        if let Some(bound) = bound
            && run.wants_cursor()
            && without_cursor.is_none()
            && declines_cursor(s, f, run).await
        {
            // A cursor request is only a hint: a server may return all rows instead, and signals that it did.
            if let Some(statement) = bound.cursor_owner {
                close_cursor(s, statement);
            }
            without_cursor = Some(Box::new(bound.without_cursor()));
        }
        let run = run.with_bound(without_cursor.as_deref().or(bound));
        let choice = attempts.as_ref().map(|a| a.choice).unwrap_or_default();
        let done = match bind(s, f, choice, run).await {
            Ok(Operator::One(shard)) => run_on_shard(s, f, shard, run).await,
            Ok(operator) => {
                let attempts = attempts.get_or_insert_with(|| Attempts::new(run, run_query_plan));
                let Some(done) = Box::pin(attempts.make(s, f, operator, run)).await else {
                    // Never wait for connections while holding idle ones.
                    s.branches.release_idle();
                    continue;
                };
                done
            }
            Err(refusal) => {
                let cause = attempts.as_mut().and_then(|a| a.gather_error.take());
                Err(cause.unwrap_or(refusal.into()))
            }
        };
        if let Some(attempts) = attempts.take() {
            Box::pin(attempts.finish(s, &done, run)).await;
        }
        let needs_primaries = |read| replica_read::end(s, read, &done);
        if replicas.take().is_some_and(needs_primaries) {
            Box::pin(s.branches.rollback_all()).await;
            continue;
        }
        let Some(table) = shard_error(&done).and_then(|err| missed_table(err, run)) else {
            break done;
        };
        let planned = Box::pin(TemporaryJoin::plan(s, &table, run)).await;
        match planned {
            Ok(None) => break done,
            Ok(planned) => join = planned,
            Err(error) => break Err(error),
        }
    };
    if next.is_some() {
        s.branches.next = next;
    }
    done
}

/// Returns the first operator that `choice` allows, narrowed to one shard if the session knows which.
async fn bind(
    s: &Session,
    f: &QueryPlan,
    choice: PlanChoice,
    run: Run<'_>,
) -> Result<Operator, Refusal> {
    let mut routed = route(s, f, choice, run);
    if run.plan.text_keys.has_misses() {
        let any = any_shard(s, run.catalog);
        if collation_weights::fetch_missing(&s.worker, run.catalog, any).await {
            routed = route(s, f, choice, run);
        }
    }
    let operator = routed?;
    let shard = match operator {
        Operator::One(shard) if f.tables.is_empty() => {
            Some(shard_without_tables(s, run.catalog, f, shard))
        }
        Operator::One(shard) => Some(shard),
        Operator::Any => Some(any_shard(s, run.catalog)),
        Operator::Lookup(_) => lookup::shard_of_reread(s, f, run),
        _ if operator.properties().only_streams => lookup::shard_of_reread(s, f, run),
        _ => None,
    };
    Ok(shard.map_or(operator, Operator::One))
}

/// Chooses the operator. The arguments of a routine may be user variables of the session.
fn route(
    s: &Session,
    f: &QueryPlan,
    choice: PlanChoice,
    run: Run<'_>,
) -> Result<Operator, Refusal> {
    let cx = context(s, run, choice);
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

/// Runs the whole statement on one shard, through a pipeline if it can.
async fn run_on_shard(s: &mut Session, f: &QueryPlan, shard: ShardId, run: Run<'_>) -> ExecResult {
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
        && let Some(pipe) = pipelined::pipeline(s, shard, replica.as_deref(), f, run)
    {
        let _using = s.worker.use_primary(Some(shard), &s.client.info);
        if let Some(outcome) = pipelined::run(s, &pipe, shard, run).await? {
            *s.client.statement.has_read_replica.get_mut() |= replica.is_some();
            return Ok(outcome);
        }
    }
    Box::pin(leased::run(s, shard, f.pin, run)).await
}

/// Returns true if a cursor would span shards, pin the session to a replica, or keep the rows from a sink in
/// the proxy.
async fn declines_cursor(s: &Session, f: &QueryPlan, run: Run<'_>) -> bool {
    match bind(s, f, PlanChoice::default(), run).await {
        Ok(_) => s.branches.is_on_replica() || !run.sink.is_client(),
        Err(refusal) => matches!(refusal.cause(), Cause::Read(ReadError::Cursor)),
    }
}
