//! A job that this proxy is running. Each proposal costs a Raft round and an update of every proxy, so its
//! progress is recorded together with the next one that it needs anyway.

use super::ddl_lock::DdlLock;
use crate::context::{DdlContext, ShardConn};
use crate::failure::DdlResult;
use crate::machine::{JobAttempt, JobProgress};
use crate::plan::catalog_change::CatalogChange;
use crate::plan::{DdlPlanner, JobScope, SchemaPlan, Step};
use crate::step::drain::ReleaseTimer;
use crate::step::entry::NewEntry;
use crate::step::table_locks::PreparedConn;
use catalog::job::{AlterStage, DdlPhase, StreamedDdl};
use catalog::partition_job::PartitionStage;
use catalog::stream::StreamCommand;
use catalog::{Catalog, Command, Job, JobId, JobKind};
use shard::ServerConn;
use std::rc::Rc;
use std::sync::Arc;

/// One attempt to run a job.
pub(crate) struct ActiveJob {
    pub id: JobId,
    /// The incarnation that owns the job.
    pub owner: u64,
    pub plan: Rc<SchemaPlan>,
    pub attempt: JobAttempt,
    pub progress: JobProgress,
    /// The progress that the catalog has.
    recorded: JobProgress,
    /// What the job has for the change stream, and the writes that it holds.
    pub streamed: StreamedDdl,
    recorded_streamed: StreamedDdl,
    /// Keeps other sessions from running DDL on the job's objects.
    pub lock: DdlLock,
    /// The new catalog entry, once it has been read from a shard.
    pub entry: Option<NewEntry>,
    /// The connections for the current statement.
    pub connections: Vec<PreparedConn>,
    /// The connections of the drain, which the next statement can use.
    pub spare_connections: Vec<ShardConn>,
    pub release_timer: Option<ReleaseTimer>,
    /// Keeps other sessions from changing the routines that the catalog has.
    pub routine_lock: Option<ServerConn>,
    /// A shard's reply has been added to the client's.
    pub has_replied: bool,
}

/// Returns the plan of a job and its progress; `None` for a job that has no plan which this version can run.
fn plan_of(catalog: &Catalog, job: &Job) -> Option<(SchemaPlan, JobProgress)> {
    let JobKind::Ddl(ddl) = &job.kind else {
        return None;
    };
    let mut progress = JobProgress {
        position: Default::default(),
        shards: ddl.shards.clone(),
    };
    if let Some(state) = &ddl.planned {
        progress.position.clone_from(&state.position);
        return Some((serde_json::from_str(&state.plan.definition).ok()?, progress));
    }
    let task = job.partition_job()?;
    let planner = DdlPlanner {
        catalog,
        is_under_locks: false,
    };
    let scope = JobScope {
        objects: job.objects.clone(),
        shards: ddl.shards.iter().map(|(shard, _)| *shard).collect(),
    };
    let plan = planner.change_partitions(scope, &task.change);
    let reached = match task.stage {
        PartitionStage::Publishing => Step::Finish,
        PartitionStage::Emptying if job.changed_shards(true).is_empty() => Step::Announce,
        PartitionStage::Emptying => Step::DeleteRows,
    };
    progress.position.step = plan.steps.iter().position(|step| *step == reached)?;
    Some((plan, progress))
}

impl ActiveJob {
    /// Starts an attempt from what the catalog has; `None` if the job has no plan.
    pub(crate) fn new(
        catalog: &Catalog,
        job: &Job,
        attempt: JobAttempt,
        lock: DdlLock,
    ) -> Option<Self> {
        let (plan, progress) = plan_of(catalog, job)?;
        let streamed = job.streamed().cloned().unwrap_or_default();
        Some(Self {
            id: job.id,
            owner: job.owner,
            plan: Rc::new(plan),
            attempt,
            recorded: progress.clone(),
            progress,
            recorded_streamed: streamed.clone(),
            streamed,
            lock,
            entry: None,
            connections: Vec::new(),
            spare_connections: Vec::new(),
            release_timer: None,
            routine_lock: None,
            has_replied: false,
        })
    }

    /// Fences a command: it is rejected if another proxy has taken the job over.
    pub(crate) fn as_owner(&self, command: Command) -> Command {
        command.as_job_owner(self.id, self.owner)
    }

    /// Returns a command that records what the catalog lacks of the job's state, and then runs `commands`.
    pub(crate) fn with_state(&self, commands: Vec<Command>) -> Command {
        let mut all = Vec::new();
        if self.progress != self.recorded && self.plan.change != CatalogChange::Partitions {
            all.push(Command::MoveJob {
                job: self.id,
                position: self.progress.position.clone(),
                shards: self.progress.shards.clone(),
            });
        }
        if self.streamed != self.recorded_streamed {
            let record = StreamCommand::RecordDdl(self.id, self.streamed.clone().into());
            all.push(Command::Stream(record));
        }
        all.extend(commands);
        if all.is_empty() {
            // The owner must be checked all the same.
            all.push(Command::JobSteps(Vec::new()));
        }
        Command::JobSteps(all.into_iter().map(|c| self.as_owner(c)).collect())
    }

    /// Notes that the catalog has accepted a command of [`Self::with_state`].
    pub(crate) fn set_recorded(&mut self) {
        self.recorded.clone_from(&self.progress);
        self.recorded_streamed.clone_from(&self.streamed);
    }

    /// Proposes a command of the job.
    pub(crate) async fn propose(
        &mut self,
        cx: &DdlContext<'_>,
        command: Command,
    ) -> DdlResult<Arc<Catalog>> {
        let catalog = cx.propose(self.with_state(vec![command])).await?;
        self.set_recorded();
        Ok(catalog)
    }

    /// Records the job's state, and so proves that this proxy still owns the job.
    pub(crate) async fn record(&mut self, cx: &DdlContext<'_>) -> DdlResult<Arc<Catalog>> {
        self.propose(cx, Command::JobSteps(Vec::new())).await
    }

    pub(crate) fn has_unrecorded_progress(&self) -> bool {
        self.progress != self.recorded
    }

    /// Returns the job's stage; `None` if it buffers no statements.
    pub(crate) fn stage(&self, cx: &DdlContext<'_>) -> Option<AlterStage> {
        cx.latest_catalog().jobs.get(&self.id)?.alter_stage()
    }

    /// Returns the command that ends the buffering, if statements are buffered.
    pub(crate) fn release_command(&self, cx: &DdlContext<'_>) -> Option<Command> {
        let stage = self
            .stage(cx)
            .filter(|stage| *stage != stage.unbuffered())?;
        Some(Command::SetAlterStage(self.id, stage.unbuffered()))
    }

    /// Lets the statements on the job's tables run again.
    pub(crate) async fn stop_buffering(&mut self, cx: &DdlContext<'_>) -> DdlResult {
        match self.release_command(cx) {
            Some(command) => self.propose(cx, command).await.map(drop),
            None => Ok(()),
        }
    }

    pub(crate) fn phase(&self, cx: &DdlContext<'_>) -> DdlPhase {
        match cx.catalog().jobs.get(&self.id).map(|job| &job.kind) {
            Some(JobKind::Ddl(ddl)) => ddl.phase.clone(),
            _ => DdlPhase::Applying,
        }
    }

    /// Returns how long the statement may wait for its tables.
    pub(crate) fn lock_wait(&self, cx: &DdlContext<'_>) -> std::time::Duration {
        let stated = self.plan.lock_wait_s.map(std::time::Duration::from_secs);
        // Background work also locks tables briefly, and a slow shard looks like a lock wait.
        let least = std::time::Duration::from_secs(1);
        stated.unwrap_or(cx.lock_wait_timeout()).max(least)
    }
}
