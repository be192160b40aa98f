//! Runs cross-shard operators, whose results the proxy combines. If a read operator declines, the statement
//! is routed again without its strategy. The proxy's own processing time is measured separately, so that it
//! is not attributed to a shard.

use super::plan_choice::{choose, context};
use crate::exec::backend::leased;
use crate::exec::dml::{global_keys, staged_write};
use crate::exec::lock::{reference_keys, reference_tables};
use crate::exec::read::operator::{self, Attempt, NoResult, RunQuery, exceeds_gather_limit};
use crate::exec::read::{
    broadcast, gather, lookup_join, merge, partial_aggregate, scatter, subquery, validate,
};
use crate::exec::transaction::cross_shard_write::Write;
use crate::exec::transaction::{cross_shard_write, key_moves, snapshot};
use crate::exec::{Run, any_shard};
use crate::session::{ExecError, ExecResult, Outcome, Session};
use catalog::ShardId;
use errors::{AvailabilityError, Cause, ReadError};
use router::bind::explain::kind_and_shards;
use router::plan::select::strategy::{PlanChoice, Strategy};
use router::{Access, Operator, QueryPlan};
use shard::TransactionEnd;
use std::future::poll_fn;
use std::pin::pin;
use std::time::{Duration, Instant};
use tokio::sync::OwnedSemaphorePermit;

/// A statement that has copied this many bytes no longer relies on its cached estimates.
const UNDERESTIMATED_BYTES: usize = 256 << 10;

/// Runs a cross-shard statement. `operator` is its route if no strategy is ruled out.
pub(crate) async fn run(
    s: &mut Session,
    f: &QueryPlan,
    mut operator: Operator,
    (run, run_query): (Run<'_>, RunQuery),
) -> ExecResult {
    let (mut choice, had_estimates) = (PlanChoice::default(), !run.plan.estimates.is_empty());
    if operator.strategy().is_some() {
        choice = choose(s, f, choice, run).await?;
        if choice != PlanChoice::default() {
            operator = route(s, f, choice, run)?;
        }
    }
    let slot = gather_slot(s, &operator).await?;
    let has_snapshot = snapshot::open_for_read(s, (f, &operator), run).await?;
    let merged = s.client.statement.merged;
    let (done, busy) = match key_moves::begin(s, (f, &operator), run).await {
        Ok(()) => {
            timed(run_strategies(
                s,
                f,
                (operator, choice, had_estimates, slot),
                (run, run_query),
            ))
            .await
        }
        Err(stop) => (Err(stop), Duration::ZERO),
    };
    key_moves::end(s, &done).await;
    s.client.statement.merged = merged + busy;
    if has_snapshot {
        // The transaction changed nothing, and a COMMIT error could not follow the rows anyway.
        if done.as_ref().is_ok_and(|outcome| outcome.error.is_none()) {
            s.branches.release_readers(TransactionEnd::Rollback).await;
        }
        s.branches.rollback_all().await;
    }
    if done
        .as_ref()
        .is_ok_and(|outcome| outcome.bytes > UNDERESTIMATED_BYTES)
    {
        run.plan.estimates.clear();
    }
    done.map_err(|error| with_join_advice(f, error))
}

/// The permission to fill temporary tables, if a statement had to ask for it.
type Slot = Option<OwnedSemaphorePermit>;

/// Waits for a gather slot if `operator` needs one. A session that holds connections does not wait: the
/// statements that have the slots may be waiting for its locks.
async fn gather_slot(s: &Session, operator: &Operator) -> Result<Slot, ExecError> {
    let holds_nothing = s.branches.iter().next().is_none();
    let Some(shard) = operator.gather_shard().filter(|_| holds_nothing) else {
        return Ok(None);
    };
    let pool = s.worker.pool(shard)?;
    let waiting = s.worker.gather_slots.take(&pool);
    Ok(Some(s.cancellable(waiting).await??))
}

/// Returns the operator of the first strategy that `choice` allows, or else the gather.
fn route(
    s: &Session,
    f: &QueryPlan,
    choice: PlanChoice,
    run: Run<'_>,
) -> Result<Operator, ExecError> {
    let cx = context(s, run, choice);
    let operator = f.route(&cx)?.unresolved();
    if operator
        .strategy()
        .is_some_and(|strategy| !choice.allows(strategy))
    {
        return Ok(f.route_by_gather(&cx)?);
    }
    Ok(operator)
}

/// Runs operators until one of them produces the result or fails. Each round rules out another strategy,
/// except one that drops cached estimates.
async fn run_strategies(
    s: &mut Session,
    f: &QueryPlan,
    (mut operator, mut choice, mut had_estimates, mut slot): (Operator, PlanChoice, bool, Slot),
    (run, run_query): (Run<'_>, RunQuery),
) -> ExecResult {
    loop {
        let strategy = operator.strategy();
        let profile = &s.client.statement.profile;
        let profiled = profile.enter(kind_and_shards(&operator).0, b"");
        let attempt = run_operator(s, f, operator, (run, run_query)).await;
        operator::record(s, profiled, &attempt);
        s.client.statement.choice = choice;
        let mut failure = None;
        match (attempt, strategy) {
            (Ok(outcome), _) => return Ok(outcome),
            (Err(NoResult::Declined(_)), Some(strategy)) => choice.declined.insert(strategy),
            (Err(NoResult::Unsupported(_)), Some(strategy)) => {
                let mut unsupported = run.plan.unsupported.get();
                unsupported.insert(strategy);
                run.plan.unsupported.set(unsupported);
            }
            (Err(NoResult::Failed(error)), _) if exceeds_gather_limit(&error) => {
                // The estimates may have been made for other values.
                run.plan.estimates.clear();
                if !std::mem::take(&mut had_estimates) || f.access != Access::Read {
                    return Err(error);
                }
            }
            // Some locking reads gather only to lock fewer rows. Nothing has been read at this point.
            (Err(NoResult::Failed(error)), Some(Strategy::Gather))
                if is_gather_forbidden(&error) =>
            {
                choice.declined.insert(Strategy::Gather);
                failure = Some(error);
            }
            (Err(NoResult::Failed(error)), _) => return Err(error),
            (Err(_), None) => return Err(unexpected("the only plan was declined")),
        }
        // Never wait for connections while holding idle ones.
        s.branches.release_idle();
        choice = choose(s, f, choice, run).await?;
        operator = match (route(s, f, choice, run), failure) {
            (Ok(Operator::Gather(_)) | Err(_), Some(error)) => return Err(error),
            (routed, _) => routed?,
        };
        if slot.is_none() {
            slot = gather_slot(s, &operator).await?;
        }
    }
}

fn is_gather_forbidden(error: &ExecError) -> bool {
    let ExecError::Error(e) = error else {
        return false;
    };
    matches!(e.cause(), Cause::Read(ReadError::GatherBinlogFormat { .. }))
}

/// For a join that is too large for every plan, names its tables and a sharding key that co-locates them.
fn with_join_advice(f: &QueryPlan, error: ExecError) -> ExecError {
    let advice = f
        .cross_shard
        .as_ref()
        .and_then(|c| c.read.join_advice.as_ref());
    if let (ExecError::Error(e), Some((tables, change))) = (&error, advice)
        && let &Cause::Read(ReadError::GatherLimit { max, what, setting }) = e.cause()
    {
        let (tables, change) = (tables.clone(), change.clone());
        return ReadError::JoinTooLarge {
            tables,
            max,
            what,
            setting,
            change,
        }
        .into();
    }
    error
}

/// Runs `work` and measures the time spent polling it, which excludes waits.
async fn timed<T>(work: impl Future<Output = T>) -> (T, Duration) {
    let (mut work, mut busy) = (pin!(work), Duration::ZERO);
    let done = poll_fn(|cx| {
        let began = Instant::now();
        let polled = work.as_mut().poll(cx);
        busy += began.elapsed();
        polled
    });
    (done.await, busy)
}

/// Runs an UPDATE or DELETE that may change global keys, staging it if its changes cannot be tracked.
async fn run_tracked(
    s: &mut Session,
    f: &QueryPlan,
    shards: &[ShardId],
    run: Run<'_>,
) -> ExecResult {
    let tracked = global_keys::update_delete::run(s, f, shards, run, async |_| Ok(true));
    if let Some(outcome) = tracked.await? {
        return Ok(outcome);
    }
    s.branches.release_idle();
    match f.route_by_gather(&run.route_context(s))? {
        Operator::Stage(route) => staged_write::run(s, &route, run).await,
        _ => Err(unexpected("a write has no staged plan")),
    }
}

/// Runs an operator that is composed of several statements, on one read view of each shard.
async fn run_composed(
    s: &mut Session,
    f: &QueryPlan,
    operator: &Operator,
    (run, run_query): (Run<'_>, RunQuery),
) -> Attempt {
    // The statements may be valid although the client's is not.
    if let Operator::Subqueries(route) = operator {
        validate::check(s, &route.shards, 0, run).await?;
    } else if let Operator::LookupJoin(route) = operator {
        validate::check(s, &route.shards, 0, run).await?;
    }
    s.branches.release_idle();
    s.branches.begin_cross_shard_read(&s.client);
    let is_hidden = snapshot::open_hidden(s, (f, operator));
    let attempt = match operator {
        Operator::Subqueries(route) => subquery::run(s, route, run, run_query).await,
        Operator::LookupJoin(route) => lookup_join::run(s, route, run, run_query).await,
        Operator::Broadcast(route) => Box::pin(broadcast::run(s, route, run)).await,
        _ => Err(unexpected("an operator has no inputs")),
    };
    if is_hidden {
        if attempt
            .as_ref()
            .is_ok_and(|outcome| outcome.error.is_none())
        {
            s.branches.release_readers(TransactionEnd::Rollback).await;
        }
        s.branches.rollback_all().await;
    }
    attempt
}

async fn run_operator(
    s: &mut Session,
    f: &QueryPlan,
    operator: Operator,
    (run, run_query): (Run<'_>, RunQuery),
) -> Attempt {
    let done = match operator.unresolved() {
        composed @ (Operator::Subqueries(_) | Operator::LookupJoin(_) | Operator::Broadcast(_)) => {
            return Box::pin(run_composed(s, f, &composed, (run, run_query))).await;
        }
        Operator::Merge(route) => return merge::run(s, &route, run).await,
        Operator::Partial(route) => return partial_aggregate::run(s, &route, run).await,
        Operator::Lookup(_) => Err(unexpected("a lookup was not resolved")),
        Operator::Gather(route) => gather::run(s, &route, run).await,
        Operator::Stage(route) => staged_write::run(s, &route, run).await,
        Operator::Scatter(shards) => scatter::run(s, &shards, run).await,
        Operator::Write(shards) => {
            let write = Write::same(&shards, leased::request(s, run), false, f.flags);
            let (outcome, _) = cross_shard_write::run(s, write, run.more).await?;
            Ok(Outcome {
                // A shard's local insert id is not the statement's.
                insert_id: None,
                ..outcome
            })
        }
        Operator::Track(shards) => Box::pin(run_tracked(s, f, &shards, run)).await,
        Operator::Replicate(shards) => {
            let write = Write::same(&shards, leased::request(s, run), true, f.flags);
            Ok(cross_shard_write::run(s, write, run.more).await?.0)
        }
        Operator::LockAllShards(shards) => reference_tables::run(s, &shards, run).await,
        Operator::LockByKeys(route) => Box::pin(reference_keys::run(s, &route, run)).await,
        Operator::One(shard) => leased::run(s, shard, f.pin, run).await,
        Operator::Any => {
            let shard = any_shard(s, run.catalog);
            leased::run(s, shard, f.pin, run).await
        }
    };
    Ok(done?)
}

fn unexpected<E: From<AvailabilityError>>(what: &'static str) -> E {
    AvailabilityError::UnexpectedState { what }.into()
}
