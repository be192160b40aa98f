//! Runs cross-shard operators, whose results the proxy combines. The proxy's own processing time is measured
//! separately, so that it is not attributed to a shard.

use crate::exec::backend::leased;
use crate::exec::dml::{global_keys, staged_write};
use crate::exec::lock::{reference_keys, reference_tables};
use crate::exec::read::merge::MergeOutcome;
use crate::exec::read::{gather, merge, partial_aggregate, scatter};
use crate::exec::transaction::cross_shard_write::Write;
use crate::exec::transaction::{cross_shard_write, key_moves, snapshot};
use crate::exec::{Run, any_shard};
use crate::session::{ExecError, ExecResult, Outcome, Session};
use catalog::ShardId;
use errors::{AvailabilityError, Cause, ReadError};
use router::{Operator, QueryPlan};
use std::future::poll_fn;
use std::pin::pin;
use std::time::{Duration, Instant};

/// Runs a cross-shard operator.
pub(crate) async fn run(
    s: &mut Session,
    f: &QueryPlan,
    operator: Operator,
    run: Run<'_>,
) -> ExecResult {
    let has_snapshot = snapshot::open_for_read(s, (f, &operator), &[], run).await?;
    let (done, busy) = match key_moves::begin(s, (f, &operator), run).await {
        Ok(()) => timed(run_operator(s, f, operator, run)).await,
        Err(stop) => (Err(stop), Duration::ZERO),
    };
    key_moves::end(s, &done).await;
    s.branches.merged += busy;
    if has_snapshot {
        // The transaction changed nothing, and a COMMIT error could not follow the rows anyway.
        s.branches.rollback_all().await;
    }
    done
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

/// Routes again without a gather if the binlog format forbids one. Some locking reads gather only to lock
/// fewer rows. Nothing has been read at that point.
fn route_without_gather(
    s: &Session,
    f: &QueryPlan,
    done: &ExecResult,
    run: Run<'_>,
) -> Option<Operator> {
    let Err(ExecError::Error(error)) = done else {
        return None;
    };
    if !matches!(
        error.cause(),
        Cause::Read(ReadError::GatherBinlogFormat { .. })
    ) {
        return None;
    }
    let mut cx = run.route_context(s);
    cx.session.gather_unavailable = true;
    f.route(&cx).ok().filter(|o| {
        !matches!(
            o,
            Operator::Gather(_) | Operator::Partial(_) | Operator::Resolve(_) | Operator::Lookup(_)
        )
    })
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
        _ => Err(AvailabilityError::Disconnected.into()),
    }
}

async fn run_operator(
    s: &mut Session,
    f: &QueryPlan,
    operator: Operator,
    run: Run<'_>,
) -> ExecResult {
    match operator {
        Operator::Resolve(both) => Box::pin(run_operator(s, f, both.1, run)).await,
        Operator::Lookup(both) => Box::pin(run_operator(s, f, both.1, run)).await,
        Operator::Gather(route) => {
            let done = gather::run(s, &route, run).await;
            match route_without_gather(s, f, &done, run) {
                Some(other) => Box::pin(run_operator(s, f, other, run)).await,
                None => done,
            }
        }
        Operator::Stage(route) => staged_write::run(s, &route, run).await,
        Operator::Scatter(shards) => scatter::run(s, &shards, run).await,
        operator @ (Operator::Merge(_) | Operator::Partial(_)) => {
            if !run.plan.is_unmergeable.get() {
                let merged = match &operator {
                    Operator::Partial(route) => partial_aggregate::run(s, route, run).await?,
                    Operator::Merge(route) => merge::run(s, route, run).await?,
                    _ => MergeOutcome::Declined,
                };
                match merged {
                    MergeOutcome::Done(outcome) => return Ok(*outcome),
                    MergeOutcome::NoRows(shard) => {
                        key_moves::check(s)?;
                        return leased::run(s, shard, f.pin, run).await;
                    }
                    MergeOutcome::Unsupported => run.plan.is_unmergeable.set(true),
                    MergeOutcome::Declined => {}
                }
            }
            // Never wait for connections while holding idle ones.
            s.branches.release_idle();
            match f.route_by_gather(&run.route_context(s))? {
                Operator::Gather(route) => gather::run(s, &route, run).await,
                _ => Err(AvailabilityError::Disconnected.into()),
            }
        }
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
    }
}
