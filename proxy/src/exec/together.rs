//! Statements of several shards, whose answers the proxy puts together. What it works on them itself is
//! timed: that is no shard's fault.

use super::merge::Merged;
use super::write::Write;
use super::{
    Run, any_shard, gather, key_moves, leased, lock_by_keys, lock_everywhere, merge, partial,
    scatter, snapshot, stage, write,
};
use crate::session::{Done, Outcome, Session, Stop};
use errors::{AvailabilityError, Cause, ReadError};
use router::{Forward, Operator};
use std::future::poll_fn;
use std::pin::pin;
use std::time::{Duration, Instant};

/// Runs an operator that has several shards.
pub(super) async fn run(s: &mut Session, f: &Forward, operator: Operator, run: Run<'_>) -> Done {
    let is_cut =
        s.client.transactions.consistent_read && snapshot::open_for_read(s, f, run).await?;
    let (done, worked) = match key_moves::begin(s, (f, &operator), run).await {
        Ok(()) => timed(of_several(s, f, operator, run)).await,
        Err(stop) => (Err(stop), Duration::ZERO),
    };
    key_moves::end(s, &done).await;
    s.branches.merged += worked;
    if is_cut {
        // It has changed nothing, and an error of COMMIT could not follow its rows.
        s.branches.rollback_all().await;
    }
    done
}

/// How long `work` itself runs, without what it waits for.
async fn timed<T>(work: impl Future<Output = T>) -> (T, Duration) {
    let (mut work, mut worked) = (pin!(work), Duration::ZERO);
    let done = poll_fn(|cx| {
        let began = Instant::now();
        let polled = work.as_mut().poll(cx);
        worked += began.elapsed();
        polled
    });
    (done.await, worked)
}

/// Some locking reads run on copies only to lock less, and do without where the binary log forbids them.
/// Nothing was read by then.
fn without_copies(s: &Session, f: &Forward, done: &Done, run: Run<'_>) -> Option<Operator> {
    let Err(Stop::Error(error)) = done else {
        return None;
    };
    if !matches!(error.cause(), Cause::Read(ReadError::GatherLogged { .. })) {
        return None;
    }
    let mut cx = run.route_context(s);
    cx.session.has_no_copies = true;
    f.route(&cx).ok().filter(|o| {
        !matches!(
            o,
            Operator::Gather(_) | Operator::Partial(_) | Operator::Resolve(_) | Operator::Find(_)
        )
    })
}

async fn of_several(s: &mut Session, f: &Forward, operator: Operator, run: Run<'_>) -> Done {
    match operator {
        Operator::Resolve(both) => Box::pin(of_several(s, f, both.1, run)).await,
        Operator::Find(both) => Box::pin(of_several(s, f, both.1, run)).await,
        Operator::Gather(route) => {
            let done = gather::run(s, &route, run).await;
            match without_copies(s, f, &done, run) {
                Some(other) => Box::pin(of_several(s, f, other, run)).await,
                None => done,
            }
        }
        Operator::Stage(route) => stage::run(s, &route, run).await,
        Operator::Scatter(shards) => scatter::run(s, &shards, run).await,
        operator @ (Operator::Merge(_) | Operator::Partial(_)) => {
            if !run.plan.is_unfit_to_merge.get() {
                let merged = match &operator {
                    Operator::Partial(route) => partial::run(s, route, run).await?,
                    Operator::Merge(route) => merge::run(s, route, run).await?,
                    _ => Merged::NotThisTime,
                };
                match merged {
                    Merged::Done(outcome) => return Ok(*outcome),
                    Merged::NoRows(shard) => {
                        key_moves::check(s)?;
                        return leased::run(s, shard, f.pin, run).await;
                    }
                    Merged::Unfit => run.plan.is_unfit_to_merge.set(true),
                    Merged::NotThisTime => {}
                }
            }
            // Nobody waits for connections while holding others that nothing keeps.
            s.branches.release_idle();
            match f.route_together(&run.route_context(s))? {
                Operator::Gather(route) => gather::run(s, &route, run).await,
                _ => Err(AvailabilityError::Disconnected.into()),
            }
        }
        Operator::Write(shards) => {
            let write = Write::same(&shards, leased::request(s, run), false, f.traits);
            let (outcome, _) = write::run(s, write, run.more).await?;
            Ok(Outcome {
                // A shard's own id is not the statement's.
                insert_id: None,
                ..outcome
            })
        }
        Operator::Replicate(shards) => {
            let write = Write::same(&shards, leased::request(s, run), true, f.traits);
            Ok(write::run(s, write, run.more).await?.0)
        }
        Operator::LockEverywhere(shards) => lock_everywhere::run(s, &shards, run).await,
        Operator::LockByKeys(route) => Box::pin(lock_by_keys::run(s, &route, run)).await,
        Operator::One(shard) => leased::run(s, shard, f.pin, run).await,
        Operator::Any => {
            let shard = any_shard(s, run.catalog);
            leased::run(s, shard, f.pin, run).await
        }
    }
}
