//! Gives an ALTER TABLE its table by buffering statements in the proxies, as a cutover does. A statement that
//! queued for the metadata lock on the shards would hold up all later ones for as long as it waits, and the
//! transactions in between would find no undo log.

use super::planning::ShardPlan;
use crate::ddl::DdlExecutor;
use crate::ddl::job::progress::ActiveJob;
use crate::ddl::lock::metadata_locks::LOCK_WAIT_MIN;
use crate::session::ExecError;
use catalog::job::AlterStage;
use catalog::reshard::claims_on;
use catalog::{Command, Table, TableName};
use errors::DdlError;
use peers::BarrierError;
use router::plan::ddl::alter_method::AlterMethod;
use stats::evidence::METADATA_LOCK;
use std::time::Duration;
use supervisor::Backoff;
use tokio::task::JoinHandle;
use tokio::time::Instant;

/// How long the first attempt waits for open transactions. Each further one waits twice as long.
const FIRST_WAIT: Duration = Duration::from_millis(100);
/// The longest pause between two attempts.
const PAUSE_MAX: Duration = Duration::from_secs(10);
/// The time in which the shards begin a change in place, after which they allow writes again.
const START_TIME: Duration = Duration::from_millis(100);

/// A timer that ends the buffering while the shards are still working. Dropping it cancels the timer.
pub(super) struct ReleaseTimer(JoinHandle<()>);

impl Drop for ReleaseTimer {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl DdlExecutor<'_> {
    /// Returns the parents and children of `table`. Servers lock them too, and their undo triggers use it.
    pub(crate) fn related_tables(&self, table: &Table) -> Vec<TableName> {
        let catalog = self.worker.catalog();
        let refers = |child: &Table, parent: &Table| {
            let mut keys = child.definition.foreign_keys.iter();
            keys.any(|key| key.table == parent.name)
        };
        let others = catalog.tables.values().filter(|t| t.id != table.id);
        let related = others.filter(|t| refers(t, table) || refers(table, t));
        related.map(|t| t.name.clone()).collect()
    }

    /// Returns the job's stage; `None` if it has none.
    pub(crate) fn stage_of(&self, job: &ActiveJob) -> Option<AlterStage> {
        self.worker
            .shared
            .catalog()
            .jobs
            .get(&job.id)?
            .alter_stage()
    }

    pub(crate) async fn set_stage(
        &mut self,
        job: &ActiveJob,
        stage: AlterStage,
    ) -> Result<u64, ExecError> {
        let command = job.as_owner(Command::SetAlterStage(job.id, stage));
        Ok(self.propose(command).await?.epoch)
    }

    /// Lets the statements on the job's table run again.
    pub(crate) async fn stop_buffering(&mut self, job: &ActiveJob) -> Result<(), ExecError> {
        match self
            .stage_of(job)
            .filter(|stage| *stage != stage.unbuffered())
        {
            Some(stage) => self.set_stage(job, stage.unbuffered()).await.map(drop),
            None => Ok(()),
        }
    }

    /// Ends the buffering after a delay, without waiting for the metadata service.
    fn spawn_release(&self, job: &ActiveJob, delay: Duration) -> JoinHandle<()> {
        let stage = self
            .stage_of(job)
            .filter(|stage| *stage != stage.unbuffered());
        let command = stage.map(|s| job.as_owner(Command::SetAlterStage(job.id, s.unbuffered())));
        let meta = self.worker.shared.meta.clone();
        tokio::task::spawn_local(async move {
            tokio::time::sleep(delay).await;
            if let Some(command) = command {
                // If this fails, each proxy ends the buffering by itself a little later.
                let _ = meta.propose(command, None).await;
            }
        })
    }

    /// Ends the buffering of a job whose statement has failed.
    pub(super) fn release_after_error(&self, job: &ActiveJob) {
        drop(self.spawn_release(job, Duration::ZERO));
    }

    fn pause_limit(&self) -> Duration {
        Duration::from_millis(
            self.worker
                .catalog()
                .integer_setting("online_ddl_pause_ms_max"),
        )
    }

    /// Buffers statements and waits until no transaction uses the table, for at most `limit`. Then drops the
    /// undo logs if the plan outdates them. Returns the timer of a change that takes long.
    pub(super) async fn take_table(
        &mut self,
        job: &mut ActiveJob,
        plan: &ShardPlan,
        limit: Duration,
    ) -> Result<Option<ReleaseTimer>, ExecError> {
        self.drain(job, limit).await?;
        if !plan.keeps_undo_logs {
            // No proxy may create the undo logs again before the change is complete.
            let epoch = self.set_stage(job, AlterStage::Buffering).await?;
            self.await_epoch(epoch, &job.objects).await?;
            self.disable_undo_logs(job).await?;
        }
        let delay = match plan.method {
            AlterMethod::Instant | AlterMethod::Small => return Ok(None),
            AlterMethod::InPlace => START_TIME,
            AlterMethod::Direct | AlterMethod::Rebuild => self.pause_limit(),
        };
        Ok(Some(ReleaseTimer(self.spawn_release(job, delay))))
    }

    /// Holds the writes to the tables of a job other than ALTER TABLE, and lets reads go on.
    pub(crate) async fn take_tables_from_writers(
        &mut self,
        job: &mut ActiveJob,
    ) -> Result<(), ExecError> {
        let limit = if self.client.ddl.has_nowait {
            LOCK_WAIT_MIN
        } else {
            self.lock_wait_timeout()
        };
        self.drain(job, limit).await?;
        self.disable_undo_logs(job).await
    }

    async fn drain(&mut self, job: &mut ActiveJob, limit: Duration) -> Result<(), ExecError> {
        let began = Instant::now();
        let mut waits = Backoff::doubling(FIRST_WAIT, Duration::MAX);
        loop {
            let _shown = self.client.info.show_wait(METADATA_LOCK, None);
            let wait = waits.next_pause_up_to(self.pause_limit() / 2);
            if self.try_drain(job, wait).await? && self.try_hold_writes(job, wait).await? {
                return Ok(());
            }
            let epoch = self.set_stage(job, AlterStage::Online).await?;
            let Some(left) = limit.checked_sub(began.elapsed()) else {
                return Err(DdlError::MetadataLockTimeout.into());
            };
            // The application gets most of the time, and a growing share of it.
            let pause = (began.elapsed() / 4)
                .clamp(wait, PAUSE_MAX.max(wait))
                .min(left);
            let pause = tokio::time::sleep(pause);
            self.cancellable(pause).await?;
            self.await_epoch(epoch, &job.objects).await?;
        }
    }

    /// Starts buffering, and returns true if the transactions on the tables end within `wait`.
    async fn try_drain(&mut self, job: &ActiveJob, wait: Duration) -> Result<bool, ExecError> {
        let epoch = self.set_stage(job, AlterStage::Draining).await?;
        let catalog = self.worker.catalog();
        let staged = catalog
            .jobs
            .get(&job.id)
            .into_iter()
            .flat_map(|j| j.staged_tables());
        let staged = Vec::from_iter(staged.cloned());
        let users = [&staged[..], &[claims_on(job.id)]].concat();
        let until = Instant::now() + wait;
        match self.run_barrier(epoch, &users, wait).await? {
            Ok(()) => {}
            Err(BarrierError::InUse { .. }) => return Ok(false),
            Err(why) => {
                return Err(DdlError::ProxyBehind {
                    why: why.to_string(),
                }
                .into());
            }
        }
        // Older transactions have no claim, and some connections bypass the proxies.
        let shards = Vec::from_iter(job.shards.iter().map(|(shard, _)| *shard));
        let (own, related) = staged.split_at(job.objects.len().min(staged.len()));
        for tables in [own, related].into_iter().filter(|t| !t.is_empty()) {
            let wait = until
                .saturating_duration_since(Instant::now())
                .max(wait / 2);
            if !self.are_unused(tables, &shards, wait).await? {
                return Ok(false);
            }
        }
        Ok(true)
    }
}
