//! Later attempts of a job: by the job runner, by a client that repeats its statement, and to cancel it. All
//! go on from the stored plan.

use super::active_job::ActiveJob;
use super::ddl_lock::{DdlConflict, DdlLock, lock_shard, restart};
use crate::SHORT_WAIT;
use crate::context::{CancelOn, DdlContext, Interruptions};
use crate::failure::{DdlFailure, DdlResult, FailureKind};
use crate::machine::{Ending, JobAttempt};
use crate::plan::Step;
use crate::step::global_indexes::discard_tables;
use catalog::{Catalog, Command, Job, JobId, JobKind, JobLease, JobState, JobTransition};
use errors::DdlError;
use jobs::JobError;
use meta_client::Precondition;
use std::time::Duration;

/// A statement that has just failed holds its lock until the server notices the closed connection.
const CANCEL_LOCK_WAIT: Duration = Duration::from_secs(1);

fn job_error(failure: DdlFailure) -> JobError {
    match failure.kind() {
        FailureKind::Rejected => JobError::Permanent(failure.to_string()),
        _ => JobError::Transient(failure.to_string()),
    }
}

/// Makes one attempt for the job runner, which owns the job. `cx` has the job's user and settings.
///
/// # Errors
/// Says whether a later attempt may succeed.
pub async fn resume_job(cx: &DdlContext<'_>, job: &Job) -> Result<(), JobError> {
    cx.interruptions.set(Interruptions {
        cancel_on: CancelOn::Kill,
        job: Some(job.id),
    });
    let lock = DdlLock::acquire(cx, &job.objects, lock_shard(job), SHORT_WAIT).await;
    let lock = lock.map_err(job_error)?;
    // A former owner may have recorded more before it was locked out.
    let catalog = confirmed_catalog(cx).await.map_err(job_error)?;
    let is_ours = |now: &&Job| now.owner == job.owner && now.state == JobState::Background;
    let Some(job) = catalog.jobs.get(&job.id).filter(is_ours) else {
        return Err(JobError::Transient(
            "the job has changed its state".to_string(),
        ));
    };
    let Some(mut active) = ActiveJob::new(&catalog, job, JobAttempt::Background, lock) else {
        return end_unplanned(cx, &catalog, job).await;
    };
    let plan = active.plan.clone();
    let mut machine = active.machine(&plan);
    if job.origin.statement.is_none() && awaits_statement(&active) {
        let why = "the statement depends on its session; run it again, or cancel the job";
        if !machine.cancel(DdlFailure::Earlier(why.to_string())) {
            return Err(JobError::Permanent(why.to_string()));
        }
    }
    let ending = active.drive(cx, &mut machine).await;
    active.end_for_runner(cx, ending).await
}

/// Returns true if the job has yet to send a statement, or to get rows from its client.
fn awaits_statement(job: &ActiveJob) -> bool {
    let mut left = job.plan.steps.iter().skip(job.progress.position.step);
    left.any(|step| matches!(step, Step::Execute(_) | Step::Fill))
}

async fn confirmed_catalog(cx: &DdlContext<'_>) -> DdlResult<std::sync::Arc<Catalog>> {
    let catalog = cx.host.meta().confirmed_catalog().await?;
    cx.host.set_catalog(catalog.clone());
    Ok(catalog)
}

/// Goes on with the unfinished job of the statement that a client has sent again.
pub(crate) async fn repeat_job(cx: &DdlContext<'_>, job: &Job) -> DdlResult {
    let objects = &job.objects;
    let taken = DdlLock::try_acquire(cx, objects, lock_shard(job)).await?;
    let lock = taken.map_err(|conflict| restart(cx, conflict, objects))?;
    let transition = JobTransition::Attach {
        owner: cx.host.incarnation(),
    };
    let attached = cx
        .propose(Command::Job {
            job: job.id,
            transition,
        })
        .await;
    let catalog = match attached {
        // It has ended, or is about to.
        Err(failure) if failure.kind() == FailureKind::Rejected => {
            return Err(restart(cx, DdlConflict::Changed, objects));
        }
        attached => attached?,
    };
    let known = catalog.jobs.get(&job.id);
    let active = known.and_then(|job| ActiveJob::new(&catalog, job, JobAttempt::Repeated, lock));
    let mut active = active.ok_or(DdlError::JobCancelled)?;
    let plan = active.plan.clone();
    let mut machine = active.machine(&plan);
    // It is unknown which rows the earlier attempt has written.
    if plan.steps.contains(&Step::Fill) && awaits_statement(&active) {
        machine.cancel(DdlError::JobCancelled.into());
    }
    let starts_over = machine.is_rolling_back();
    let done = active.run_machine_for_client(cx, machine).await;
    if starts_over && !cx.catalog().jobs.contains_key(&job.id) {
        return Err(restart(cx, DdlConflict::Changed, objects));
    }
    done.map(drop)
}

/// Takes the DDL lock of a job that is to be cancelled. An outage of its shard must not prevent that.
async fn lock_to_cancel(cx: &DdlContext<'_>, job: &Job) -> DdlResult<DdlLock> {
    match DdlLock::acquire(cx, &job.objects, lock_shard(job), CANCEL_LOCK_WAIT).await {
        Err(DdlFailure::Shard(_)) => Ok(DdlLock::default()),
        taken => taken,
    }
}

/// Ends a job that is being cancelled, once no session runs it any more. A job that has passed its point of
/// no return goes on instead, unless it is cancelled by force.
///
/// # Errors
/// Says whether a later attempt may succeed.
pub async fn cancel_job(cx: &DdlContext<'_>, lease: JobLease, job: &Job) -> Result<(), JobError> {
    let lock = lock_to_cancel(cx, job).await.map_err(job_error)?;
    let catalog = confirmed_catalog(cx).await.map_err(job_error)?;
    let Some(job) = catalog
        .jobs
        .get(&lease.id)
        .filter(|job| job.owner == lease.owner)
    else {
        return Ok(());
    };
    if lease.state == (JobState::Cancelling { force: true }) {
        return force_end(cx, &catalog, job, lock).await.map_err(job_error);
    }
    let Some(mut active) = ActiveJob::new(&catalog, job, JobAttempt::Background, lock) else {
        return end_unplanned(cx, &catalog, job).await;
    };
    let plan = active.plan.clone();
    let mut machine = active.machine(&plan);
    if machine.cancel(DdlError::JobCancelled.into()) {
        return match active.drive(cx, &mut machine).await {
            Ending::RolledBack(_) => Ok(()),
            ending => active.end_for_runner(cx, ending).await,
        };
    }
    if machine.needs_decision() {
        return Err(JobError::Permanent(advice(
            &catalog,
            job,
            "complete it with shardctl job resume",
        )));
    }
    let transition = JobTransition::Resume;
    let resumed = active
        .propose(
            cx,
            Command::Job {
                job: job.id,
                transition,
            },
        )
        .await;
    resumed.map(drop).map_err(job_error)
}

fn advice(catalog: &Catalog, job: &Job, complete: &str) -> String {
    let id = job.id.0;
    let changed = job.changed_shards(true).into_iter();
    let names = Vec::from_iter(changed.map(|shard| catalog.shard_name(shard))).join(", ");
    format!(
        "the statement was or may have been applied on {names}: {complete} {id}, or leave the shards as they \
         are with shardctl job cancel {id} --force"
    )
}

/// Ends the job of another version, if it has changed nothing.
async fn end_unplanned(cx: &DdlContext<'_>, catalog: &Catalog, job: &Job) -> Result<(), JobError> {
    if !job.changed_shards(true).is_empty() {
        let complete = "another version has started it, and only that can complete job";
        return Err(JobError::Permanent(advice(catalog, job, complete)));
    }
    remove(cx, catalog, job).await.map_err(job_error)
}

/// Ends a job that no session is running, for CANCEL DDL JOB. It is rolled back if that is possible.
///
/// # Errors
/// Fails if the job does not exist, is running, or has changes that the change stream cannot express.
pub async fn abandon_job(cx: &DdlContext<'_>, id: JobId) -> Result<(), DdlFailure> {
    let catalog = cx.latest_catalog();
    let Some(job) = catalog
        .jobs
        .get(&id)
        .filter(|job| matches!(job.kind, JobKind::Ddl(_)))
    else {
        let epoch = cx.propose(Command::AbandonJob { job: id }).await?.epoch;
        cx.await_propagation(epoch).await;
        return Ok(());
    };
    let lock = lock_to_cancel(cx, job).await?;
    let catalog = confirmed_catalog(cx).await?;
    let job = catalog.jobs.get(&id);
    let job = job.ok_or_else(|| catalog::Rejected::Missing(format!("DDL job {}", id.0)))?;
    force_end(cx, &catalog, job, lock).await
}

async fn force_end(cx: &DdlContext<'_>, catalog: &Catalog, job: &Job, lock: DdlLock) -> DdlResult {
    let mut active = ActiveJob::new(catalog, job, JobAttempt::Repeated, lock);
    if let Some(active) = &mut active {
        let plan = active.plan.clone();
        let mut machine = active.machine(&plan);
        if machine.cancel(DdlError::JobCancelled.into()) {
            if matches!(active.drive(cx, &mut machine).await, Ending::RolledBack(_)) {
                return Ok(());
            }
            let text =
                "cannot take the change back on all shards; shardctl inspect shows what is left";
            cx.report().warn(text);
        } else {
            discard_tables(cx, active).await;
        }
    }
    let catalog = cx.latest_catalog();
    let Some(job) = catalog.jobs.get(&job.id) else {
        return Ok(());
    };
    // Consumers would never receive changes to rows or their format.
    let affects_rows = job
        .streamed()
        .is_some_and(|streamed| !streamed.held.is_empty());
    if catalog.is_streaming() && affects_rows && !job.changed_shards(true).is_empty() {
        return Err(DdlError::CancelWhileStreaming { job: job.id.0 }.into());
    }
    remove(cx, &catalog, job).await
}

/// Abandons a job. Fails if it has changed since `catalog`, so that no late progress is overlooked.
async fn remove(cx: &DdlContext<'_>, catalog: &Catalog, job: &Job) -> DdlResult {
    let precondition = Precondition {
        epoch: catalog.epoch,
        holds: |now: &Catalog| now.jobs.get(&job.id) == Some(job),
        timeout: SHORT_WAIT,
    };
    let command = Command::AbandonJob { job: job.id };
    let proposed = precondition.propose(&**cx.host.meta(), &cx.requester.user_name, command);
    let catalog = proposed.await?;
    cx.host.set_catalog(catalog.clone());
    cx.await_propagation(catalog.epoch).await;
    Ok(())
}
