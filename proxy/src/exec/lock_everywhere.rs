//! FOR UPDATE on reference tables alone: every shard runs the statement for its locks, and then one answers.
//!
//! The first shard is asked before the others, so that sessions queue there and hold nothing elsewhere.

use super::relay::{Part, RelayOptions};
use super::{Run, leased, scatter, write};
use crate::session::{Done, Session, Stop};
use crate::worker::lock_waits;
use catalog::ShardId;
use errors::TransactionError;
use wire::caps::SERVER_STATUS_IN_TRANS;

/// ER_LOCK_DEADLOCK.
const DEADLOCK: u16 = 1213;

pub(super) async fn run(s: &mut Session, shards: &[ShardId], run: Run<'_>) -> Done {
    let (first, others) = shards.split_first().ok_or_else(router::plan::no_shards)?;
    leased::acquire_all(s, shards, run.plan.traits).await?;
    lock(s, &[*first], run).await?;
    lock(s, others, run).await?;
    if let Some(time) = write::common_time(s).filter(|_| run.plan.traits.clock) {
        // At a later time it could come to other rows.
        s.branches.held(*first)?.conn()?.plan_clock(&time);
    }
    leased::run(s, *first, None, run).await
}

async fn lock(s: &mut Session, shards: &[ShardId], run: Run<'_>) -> Result<(), Stop> {
    scatter::send(s, shards, run).await?;
    let (watch, mut failed) = (s.watch_lock_waits(), None);
    let deadlock = watch.as_ref().map(lock_waits::Watch::gives_way);
    for &shard in shards {
        let options = RelayOptions {
            part: Part::Discard,
            deadlock: deadlock.clone(),
            ..Default::default()
        };
        let end = leased::relay_on(s, shard, options).await?;
        match end.err {
            // That the transaction is over must not be hidden behind another error.
            Some(err) if failed.is_none() || err.code == DEADLOCK => failed = Some(err),
            Some(_) => {}
            None => s.branches.held(shard)?.open = end.status & SERVER_STATUS_IN_TRANS != 0,
        }
    }
    let gave_way = lock_waits::gave_way(watch).await;
    let Some(err) = failed else { return Ok(()) };
    if gave_way {
        s.branches.rollback_all().await;
        return Err(TransactionError::Deadlock.into());
    }
    s.check_after_error(shards).await;
    Err(Stop::Server(err))
}
