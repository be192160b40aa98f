//! The environment in which the driver runs a job on a real cluster.

use super::active_job::ActiveJob;
use crate::SHORT_WAIT;
use crate::context::{CancelOn, DdlContext, Interruptions};
use crate::driver::{JobEnvironment, drive};
use crate::failure::{DdlFailure, DdlResult};
use crate::machine::{Checksums, DdlMachine, Ending, JobAttempt, JobProgress};
use crate::plan::Step;
use crate::plan::catalog_change::CatalogChange;
use crate::plan::shard_statement::ShardStatement;
use crate::step;
use crate::step::execution::Cancellation;
use catalog::{Catalog, Command, ShardId};
use meta_client::Precondition;
use std::time::Duration;
use supervisor::Backoff;
use tokio::time::Instant;

const RETRY_PAUSE_MIN: Duration = Duration::from_millis(100);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(1);
/// How long a client waits for an obstacle to pass, before the job runner goes on without it.
const CLIENT_PATIENCE: Duration = Duration::from_secs(2);
/// The same if a failover may bring a shard back.
const FAILOVER_PATIENCE: Duration = Duration::from_secs(20);

struct ClusterEnvironment<'e> {
    cx: &'e DdlContext<'e>,
    job: &'e mut ActiveJob,
    cancellation: Cancellation,
    backoff: Backoff,
    /// The step that has failed last, and when its retries end.
    retries: Option<(usize, Instant)>,
}

impl ActiveJob {
    /// Returns the machine for this attempt, from the job's progress.
    pub(crate) fn machine<'p>(&self, plan: &'p crate::plan::SchemaPlan) -> DdlMachine<'p> {
        DdlMachine::new(plan, self.progress.clone(), self.attempt)
    }

    /// Runs the machine until the attempt ends.
    pub(crate) async fn drive(
        &mut self,
        cx: &DdlContext<'_>,
        machine: &mut DdlMachine<'_>,
    ) -> Ending {
        // A step may run a job of its own.
        let outer = cx.interruptions.get();
        let mut environment = ClusterEnvironment {
            cx,
            job: self,
            cancellation: Cancellation::Forward,
            backoff: Backoff::doubling(RETRY_PAUSE_MIN, RETRY_PAUSE_MAX),
            retries: None,
        };
        let ending = Box::pin(drive(machine, &mut environment)).await;
        cx.interruptions.set(outer);
        self.connections.clear();
        self.release_timer = None;
        ending
    }

    /// Removes the job from the catalog. Its changes must already be undone.
    pub(crate) async fn abandon(&mut self, cx: &DdlContext<'_>) -> DdlResult {
        // Tie it to an epoch: if the proposal is delayed, the job may have been resumed by then.
        let precondition = Precondition {
            epoch: cx.catalog().epoch,
            holds: |_: &Catalog| true,
            timeout: SHORT_WAIT,
        };
        let abandon = self.as_owner(Command::AbandonJob { job: self.id });
        let proposed = precondition.propose(&**cx.host.meta(), &cx.requester.user_name, abandon);
        let catalog = proposed.await?;
        cx.host.set_catalog(catalog.clone());
        // The next session must not mistake the job for an interrupted one.
        cx.await_propagation(catalog.epoch).await;
        self.lock.release(cx).await;
        Ok(())
    }
}

impl ClusterEnvironment<'_> {
    fn patience(&self) -> Duration {
        let catalog = self.cx.catalog();
        let shards = self.job.plan.scope.shards.iter();
        let mut shards = shards.filter_map(|shard| catalog.shards.get(shard));
        let is_rolling_back = self.job.progress.position.failure.is_some();
        if !is_rolling_back && shards.any(|shard| !shard.replicas().is_empty()) {
            FAILOVER_PATIENCE
        } else {
            CLIENT_PATIENCE
        }
    }
}

impl JobEnvironment for ClusterEnvironment<'_> {
    fn observe(&mut self, machine: &DdlMachine<'_>) {
        self.job.progress.clone_from(machine.progress());
        let cancel_on = if machine.is_rolling_back() {
            CancelOn::Nothing
        } else if machine.has_changed_shards() || !machine.can_roll_back() {
            // As on a server, a change that is under way outlasts its connection.
            CancelOn::Kill
        } else {
            CancelOn::DisconnectOrKill
        };
        let job = Some(self.job.id);
        self.cx.interruptions.set(Interruptions { cancel_on, job });
        self.cancellation = if machine.can_roll_back() {
            Cancellation::Forward
        } else {
            Cancellation::Detach
        };
    }

    async fn record(&mut self, progress: &JobProgress) -> DdlResult {
        if self.job.plan.change == CatalogChange::Partitions {
            return Ok(());
        }
        self.job.progress.clone_from(progress);
        if progress.position.failure.is_none() {
            return self.job.record(self.cx).await.map(drop);
        }
        self.job.connections.clear();
        self.job.release_timer = None;
        // A rollback may have to wait for a shard, and applications need not.
        if !self
            .job
            .plan
            .steps
            .iter()
            .filter_map(Step::statement)
            .any(|s| s.inverse.is_some())
        {
            self.job.streamed.held.clear();
        }
        let release = self.job.release_command(self.cx);
        let command = release.unwrap_or(Command::JobSteps(Vec::new()));
        self.job.propose(self.cx, command).await.map(drop)
    }

    async fn perform(&mut self, step: &Step, after: &JobProgress) -> DdlResult {
        Box::pin(step::perform(self.cx, self.job, step, after)).await
    }

    async fn prepare(
        &mut self,
        statement: &ShardStatement,
        shards: &[ShardId],
    ) -> DdlResult<Checksums> {
        Box::pin(step::execution::prepare(
            self.cx, self.job, statement, shards,
        ))
        .await
    }

    async fn send(
        &mut self,
        statement: &ShardStatement,
        shards: &[ShardId],
    ) -> Vec<(ShardId, DdlResult)> {
        let cancellation = self.cancellation;
        Box::pin(step::execution::send(
            self.cx,
            self.job,
            statement,
            shards,
            cancellation,
        ))
        .await
    }

    async fn undo(&mut self, step: &Step, shards: &[ShardId]) -> DdlResult {
        let is_background = self.job.attempt == JobAttempt::Background;
        let undo = Box::pin(step::undo(self.cx, self.job, step, shards));
        if is_background {
            return undo.await;
        }
        // Nothing interrupts a rollback, so the client gets its error after this time.
        let late = || DdlFailure::Step("the rollback takes long".to_string());
        let done = tokio::time::timeout(SHORT_WAIT, undo).await;
        if done.is_err() {
            self.retries = Some((self.job.progress.position.step, Instant::now()));
        }
        done.unwrap_or_else(|_| Err(late()))
    }

    async fn abandon(&mut self) -> DdlResult {
        self.job.abandon(self.cx).await
    }

    async fn wait(&mut self) -> bool {
        self.job.connections.clear();
        // The job runner has its own retries.
        if self.job.attempt == JobAttempt::Background {
            return false;
        }
        let step = self.job.progress.position.step;
        let current = self.retries.filter(|(failed, _)| *failed == step);
        let (_, until) = *self
            .retries
            .insert(current.unwrap_or((step, Instant::now() + self.patience())));
        let pause = tokio::time::sleep(self.backoff.next_pause());
        Instant::now() < until && self.cx.interruptible(pause).await.is_ok()
    }
}
