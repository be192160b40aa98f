//! What becomes of a job whose attempt has ended, and what its client or the job runner is told.

use super::active_job::ActiveJob;
use crate::context::DdlContext;
use crate::failure::{DdlFailure, DdlResult};
use crate::machine::{DdlMachine, Ending};
use crate::plan::Step;
use crate::plan::shard_statement::Resend;
use catalog::{Command, JobLease, JobState, JobTransition, JobType, ShardProgress};
use errors::DdlError;
use jobs::JobError;
use meta_client::{MetaError, MetaService};
use std::time::Duration;
use supervisor::Backoff;

const HANDOVER_RETRY_DELAY: Duration = Duration::from_secs(1);
/// How long a client's error waits for the metadata service, whose outage may be its cause.
const HANDOVER_WAIT: Duration = Duration::from_secs(1);
/// The maximum number of shards in the same state that an error lists by name.
const NAMED_MAX: usize = 8;

/// Where a client's attempt has stopped without an error.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum JobStop {
    Completed,
    AwaitsRows,
}

/// Who has a job after its client's attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Successor {
    JobRunner,
    /// The job is paused, if it still exists.
    Operator,
}

/// Gives a job to the job runner. It outlasts an outage of the metadata service, because nobody takes a job
/// from a proxy that is alive.
async fn hand_over(meta: &dyn MetaService, lease: JobLease) -> Result<(), MetaError> {
    let job = lease.id;
    let transition = JobTransition::Resume;
    let resume = Command::Job { job, transition }.as_job_owner(job, lease.owner);
    let mut backoff = Backoff::fixed(HANDOVER_RETRY_DELAY);
    while meta
        .watch()
        .borrow()
        .job_leases()
        .any(|current| current == lease)
    {
        match meta.propose(resume.clone(), None).await {
            Err(MetaError::Unavailable(_) | MetaError::Unknown(_)) => backoff.pause().await,
            result => return result.map(drop),
        }
    }
    Ok(())
}

impl ActiveJob {
    /// Runs the job while its client waits.
    pub(crate) async fn run_for_client(&mut self, cx: &DdlContext<'_>) -> DdlResult<JobStop> {
        let plan = self.plan.clone();
        self.run_machine_for_client(cx, self.machine(&plan)).await
    }

    pub(crate) async fn run_machine_for_client(
        &mut self,
        cx: &DdlContext<'_>,
        mut machine: DdlMachine<'_>,
    ) -> DdlResult<JobStop> {
        let job = self.id.0;
        let (successor, failure) = match self.drive(cx, &mut machine).await {
            Ending::Completed => return Ok(JobStop::Completed),
            Ending::AwaitsRows => return Ok(JobStop::AwaitsRows),
            Ending::RolledBack(cause) => (Successor::Operator, cause),
            Ending::StillRollingBack { cause, .. } => (Successor::JobRunner, cause),
            // Another proxy takes the job over.
            Ending::Interrupted(DdlFailure::Shutdown) => return Err(DdlFailure::Shutdown),
            Ending::Interrupted(failure) | Ending::Stuck(failure) if !self.is_current(cx) => {
                return Err(failure);
            }
            Ending::Interrupted(failure) => {
                let progress = self.describe_progress(cx, &failure);
                let error = DdlError::JobInterrupted { job, progress };
                (Successor::JobRunner, error.into())
            }
            Ending::Stuck(failure) => (Successor::Operator, self.stuck_error(cx, &failure).into()),
        };
        self.leave(cx, successor, &failure).await;
        Err(failure)
    }

    /// Converts the ending of an attempt of the job runner, and records the job's progress.
    pub(crate) async fn end_for_runner(
        &mut self,
        cx: &DdlContext<'_>,
        ending: Ending,
    ) -> Result<(), JobError> {
        let error = match ending {
            Ending::Completed | Ending::AwaitsRows => return Ok(()),
            Ending::RolledBack(cause) => {
                // The job runner no longer waits for a job that has ended.
                let error = JobError::Permanent(cause.to_string());
                jobs::record_failure(&**cx.host.meta(), self.lease(JobState::Background), &error)
                    .await;
                return Ok(());
            }
            Ending::StillRollingBack { obstacle, .. } | Ending::Interrupted(obstacle) => {
                JobError::Transient(obstacle.to_string())
            }
            Ending::Stuck(failure) => {
                JobError::Permanent(self.stuck_error(cx, &failure).to_string())
            }
        };
        // The next attempt can also start from what the catalog has.
        let _ = cx.propose(self.parting_command(cx)).await;
        Err(error)
    }

    fn lease(&self, state: JobState) -> JobLease {
        JobLease {
            id: self.id,
            job_type: JobType::Ddl,
            owner: self.owner,
            state,
        }
    }

    /// Returns false if the job has ended, has another owner, or is being cancelled.
    fn is_current(&self, cx: &DdlContext<'_>) -> bool {
        cx.latest_catalog().jobs.get(&self.id).is_some_and(|job| {
            job.owner == self.owner && !matches!(job.state, JobState::Cancelling { .. })
        })
    }

    fn parting_command(&self, cx: &DdlContext<'_>) -> Command {
        self.with_state(Vec::from_iter(self.release_command(cx)))
    }

    async fn leave(&mut self, cx: &DdlContext<'_>, successor: Successor, failure: &DdlFailure) {
        let meta = cx.host.meta().clone();
        let lease = self.lease(JobState::Foreground);
        let exists = cx.catalog().jobs.contains_key(&self.id);
        let parting = exists.then(|| self.parting_command(cx));
        let error = JobError::Permanent(failure.to_string());
        let left = tokio::task::spawn_local(async move {
            if let Some(parting) = parting {
                // The next attempt can also start from what the catalog has.
                let _ = meta.propose(parting, None).await;
            }
            if successor == Successor::Operator || hand_over(&*meta, lease).await.is_err() {
                jobs::record_failure(&*meta, lease, &error).await;
            }
        });
        if exists {
            let _ = tokio::time::timeout(HANDOVER_WAIT, left).await;
            self.lock.release(cx).await;
        }
    }

    pub(crate) fn stuck_error(&self, cx: &DdlContext<'_>, failure: &DdlFailure) -> DdlError {
        let job = self.id.0;
        let step = self.plan.steps.get(self.progress.position.step);
        let is_exchange = step
            .and_then(Step::statement)
            .is_some_and(|s| s.resend == Resend::Never);
        match self.progress.in_doubt().first() {
            Some(shard) if is_exchange => {
                let shard = cx.catalog().shard_name(*shard).to_string();
                DdlError::ExchangeInDoubt { job, shard }
            }
            _ => {
                let progress = self.describe_progress(cx, failure);
                DdlError::JobPartiallyApplied { job, progress }
            }
        }
    }

    /// Lists the state of each shard if a statement has stopped midway, and otherwise gives the failure.
    fn describe_progress(&self, cx: &DdlContext<'_>, failure: &DdlFailure) -> String {
        let catalog = cx.catalog();
        let mut failed = Vec::new();
        let mut pending = Vec::new();
        let mut done = Vec::new();
        for (shard, progress) in &self.progress.shards {
            let name = catalog.shard_name(*shard);
            match progress {
                ShardProgress::Failed(why) => failed.push(format!("{name}: {why}")),
                ShardProgress::Sent { last, .. } => {
                    failed.push(format!("{name}: outcome unknown, {last}"))
                }
                ShardProgress::Pending => pending.push(format!("{name}: not started")),
                ShardProgress::Done => done.push(format!("{name}: done")),
            }
        }
        let step = self.plan.steps.get(self.progress.position.step);
        if step.and_then(Step::statement).is_none() {
            return failure.to_string();
        }
        if failed.is_empty() {
            failed.push(failure.to_string());
        }
        // Clients show at most 512 bytes, so list failures first and summarize long lists.
        let count = |names: Vec<String>, what| match names.len() {
            0..=NAMED_MAX => names,
            n => vec![format!("{n} shards: {what}")],
        };
        failed.extend(count(pending, "not started"));
        failed.extend(count(done, "done"));
        failed.join("; ")
    }
}
