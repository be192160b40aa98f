//! FOR UPDATE on reference tables only. The first shard returns the result; before that response ends, the
//! other shards run the statement just to take its locks.
//!
//! Sessions queue on the first shard while holding no locks elsewhere. The result rows cannot change once
//! they are locked there, so the other shards find the same rows.

use crate::exec::Run;
use crate::exec::backend::leased;
use crate::exec::backend::relay::RelayOptions;
use crate::exec::read::scatter;
use crate::exec::sink::DiscardSink;
use crate::session::{ExecError, ExecResult, Session};
use crate::worker::lock_waits;
use catalog::ShardId;
use errors::TransactionError;
use errors::number::ER_LOCK_DEADLOCK;
use wire::caps::SERVER_STATUS_IN_TRANS;

pub(crate) async fn run(session: &mut Session, shards: &[ShardId], run: Run<'_>) -> ExecResult {
    let (first, others) = shards.split_first().ok_or_else(router::plan::no_shards)?;
    leased::acquire_all(session, shards, run.plan.flags).await?;
    scatter::run_with(session, &[*first], run, async |session| {
        lock(session, others, run).await
    })
    .await
}

async fn lock(session: &mut Session, shards: &[ShardId], run: Run<'_>) -> Result<(), ExecError> {
    let request = leased::request(session, run);
    scatter::send(session, shards, &request, run).await?;
    let watch = session.watch_lock_waits();
    let mut failed = None;
    let deadlock = watch.as_ref().map(lock_waits::Watch::victim_flag);
    for &shard in shards {
        let options = RelayOptions {
            sink: &DiscardSink,
            deadlock: deadlock.clone(),
            ..Default::default()
        };
        let end = leased::relay_on(session, shard, options).await?;
        match end.err {
            // Another error must not hide that the transaction was rolled back.
            Some(err) if failed.is_none() || err.code == ER_LOCK_DEADLOCK => failed = Some(err),
            Some(_) => {}
            None => session.branches.held(shard)?.open = end.status & SERVER_STATUS_IN_TRANS != 0,
        }
    }
    let was_victim = lock_waits::was_victim(watch).await;
    let Some(err) = failed else { return Ok(()) };
    if was_victim {
        session.branches.rollback_all().await;
        return Err(TransactionError::Deadlock.into());
    }
    session.check_after_error(shards).await;
    Err(ExecError::Server(err))
}
