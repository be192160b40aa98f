//! Gives a job its tables by buffering statements in the proxies, as a cutover does. A statement that queued
//! for the metadata lock on the shards would hold up all later ones for as long as it waits, and the
//! transactions in between would find no undo log.

use super::table_locks::{METADATA_LOCK, probe_tables};
use crate::context::DdlContext;
use crate::failure::DdlResult;
use crate::job::active_job::ActiveJob;
use crate::machine::JobAttempt;
use catalog::Command;
use catalog::job::AlterStage;
use catalog::reshard::claims_on;
use errors::DdlError;
use peers::BarrierError;
use std::time::Duration;
use supervisor::Backoff;
use tokio::task::JoinHandle;
use tokio::time::Instant;

/// How long the first attempt waits for open transactions. Each further one waits twice as long.
const FIRST_WAIT: Duration = Duration::from_millis(100);
/// The longest pause between two attempts.
const PAUSE_MAX: Duration = Duration::from_secs(10);

/// A timer that ends the buffering while the shards are still working. Dropping it cancels the timer.
pub(crate) struct ReleaseTimer(JoinHandle<()>);

impl Drop for ReleaseTimer {
    fn drop(&mut self) {
        self.0.abort();
    }
}

pub(super) async fn set_stage(
    cx: &DdlContext<'_>,
    job: &mut ActiveJob,
    stage: AlterStage,
) -> DdlResult<u64> {
    Ok(job
        .propose(cx, Command::SetAlterStage(job.id, stage))
        .await?
        .epoch)
}

/// Ends the buffering after a delay.
pub(super) fn release_later(cx: &DdlContext<'_>, job: &mut ActiveJob, after_ms: u64) {
    let command = job.release_command(cx).map(|command| job.as_owner(command));
    let meta = cx.host.meta().clone();
    job.release_timer = Some(ReleaseTimer(tokio::task::spawn_local(async move {
        tokio::time::sleep(Duration::from_millis(after_ms)).await;
        if let Some(command) = command {
            // If this fails, each proxy ends the buffering by itself a little later.
            let _ = meta.propose(command, None).await;
        }
    })));
}

/// Buffers statements until no transaction uses the job's tables, and starts the job's hold.
pub(super) async fn drain(cx: &DdlContext<'_>, job: &mut ActiveJob) -> DdlResult {
    let began = Instant::now();
    let limit = job.lock_wait(cx);
    let mut waits = Backoff::doubling(FIRST_WAIT, Duration::MAX);
    let _shown = cx.client.show_wait(METADATA_LOCK);
    loop {
        let pause_limit =
            Duration::from_millis(cx.catalog().integer_setting("online_ddl_pause_ms_max"));
        let wait = waits.next_pause_up_to(pause_limit / 2);
        job.streamed.held.clear();
        if try_drain(cx, job, wait).await? && try_hold_writes(cx, job, wait).await? {
            return Ok(());
        }
        job.streamed.held.clear();
        let epoch = set_stage(cx, job, AlterStage::Online).await?;
        let Some(left) = limit.checked_sub(began.elapsed()) else {
            return Err(DdlError::MetadataLockTimeout.into());
        };
        // The application gets most of the time, and a growing share of it.
        let pause = (began.elapsed() / 4).clamp(wait, PAUSE_MAX.max(wait));
        cx.interruptible(tokio::time::sleep(pause.min(left)))
            .await?;
        cx.await_epoch(epoch, &job.plan.scope.objects).await?;
    }
}

/// Starts buffering, and returns true if the transactions on the tables end within `wait`.
async fn try_drain(cx: &DdlContext<'_>, job: &mut ActiveJob, wait: Duration) -> DdlResult<bool> {
    // A new job has that stage already.
    let epoch = match (job.attempt, job.stage(cx)) {
        (JobAttempt::First, Some(AlterStage::Draining)) => cx.catalog().epoch,
        _ => set_stage(cx, job, AlterStage::Draining).await?,
    };
    let scope = &job.plan.scope;
    let related = job.plan.related.as_deref().unwrap_or_default();
    let staged = [&scope.objects[..], related].concat();
    let users = [&staged[..], &[claims_on(job.id)]].concat();
    let until = Instant::now() + wait;
    match cx.run_barrier(epoch, &users, wait).await? {
        Ok(()) => {}
        Err(BarrierError::InUse { .. }) => return Ok(false),
        Err(why) => {
            let why = why.to_string();
            return Err(DdlError::ProxyBehind { why }.into());
        }
    }
    // Older transactions have no claim, and some connections bypass the proxies.
    let wait = until
        .saturating_duration_since(Instant::now())
        .max(wait / 2);
    let probed = probe_tables(cx, &staged, &scope.shards, wait).await?;
    let are_unused = probed.is_some();
    job.spare_connections = probed.unwrap_or_default();
    Ok(are_unused)
}

/// Holds the writes, if the job needs that. Returns false unless the running ones end within `wait`.
async fn try_hold_writes(
    cx: &DdlContext<'_>,
    job: &mut ActiveJob,
    wait: Duration,
) -> DdlResult<bool> {
    if job.plan.hold.tables.is_empty() {
        return Ok(true);
    }
    job.streamed.held.clone_from(&job.plan.hold.tables);
    let epoch = job.record(cx).await?.epoch;
    Ok(cx
        .run_barrier(epoch, &job.streamed.held, wait)
        .await?
        .is_ok())
}
