//! FOR UPDATE on reference tables alone: the first shard answers, and the others run the statement for its
//! locks before that answer ends.
//!
//! Sessions queue on the first shard and hold nothing elsewhere. The rows of the answer cannot change once
//! they are locked there, so the others find each of them.

use super::relay::{Part, RelayOptions};
use super::{Run, leased, scatter};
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
    scatter::run_with(s, &[*first], run, async |s| lock(s, others, run).await).await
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
