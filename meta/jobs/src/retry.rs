//! Retries the attempts of a job, and pauses the job when retrying cannot help.

use catalog::{Change, Command, Job, JobLease, JobTransition};
use meta_client::MetaService;
use std::time::Duration;
use supervisor::Backoff;

/// The pause after the first failed attempt; it doubles up to [`DELAY_MAX`].
const DELAY_MIN: Duration = Duration::from_millis(500);
const DELAY_MAX: Duration = Duration::from_secs(15);
/// Attempts before a job is paused: about an hour of a shard's outage.
const ATTEMPTS_MAX: u32 = 240;
/// The user under which the runner's changes appear in the audit log.
const AUDIT_USER: &str = "job runner";

/// The failure of one attempt to run a job.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum JobError {
    /// A later attempt may succeed: a shard is down, or a lock is taken.
    #[error("{0}")]
    Transient(String),
    /// The job needs an operator.
    #[error("{0}")]
    Permanent(String),
}

/// Calls `attempt` with the job's latest record until the job has ended, is paused or has another owner.
/// Errors are recorded in the job history.
pub async fn run_with_retries(
    meta: &dyn MetaService,
    lease: JobLease,
    attempt: impl AsyncFn(Job) -> Result<(), JobError>,
) {
    let attempt = async || {
        let job = meta.watch().borrow().jobs.get(&lease.id).cloned();
        match job {
            Some(job) => attempt(job).await,
            None => Ok(()),
        }
    };
    retry_job(meta, lease, ATTEMPTS_MAX, attempt).await;
}

/// Calls `attempt` while `lease` holds, and pauses the job once `attempts_max` attempts have failed.
pub async fn retry_job(
    meta: &dyn MetaService,
    lease: JobLease,
    attempts_max: u32,
    attempt: impl AsyncFn() -> Result<(), JobError>,
) {
    let is_held = || {
        meta.watch()
            .borrow()
            .job_leases()
            .any(|current| current == lease)
    };
    let mut backoff = Backoff::doubling(DELAY_MIN, DELAY_MAX);
    for number in 1.. {
        if !is_held() {
            break;
        }
        let error = match attempt().await {
            Ok(()) if !is_held() => break,
            Ok(()) => JobError::Permanent("the attempt succeeded without ending the job".into()),
            Err(JobError::Transient(why)) if number >= attempts_max => JobError::Permanent(why),
            Err(error) => error,
        };
        record_failure(meta, lease, &error).await;
        backoff.pause().await;
    }
    supervisor::succeeded();
}

/// Records an error in the job history, and pauses the job if the error is permanent and `lease` still holds.
pub async fn record_failure(meta: &dyn MetaService, lease: JobLease, error: &JobError) {
    let job = lease.id;
    let report = Change::ReportJobError {
        job,
        error: error.to_string(),
    };
    // Both changes are advisory. If they are lost, the next attempt makes them.
    let _ = meta.submit(AUDIT_USER, report, None).await;
    if !meta
        .watch()
        .borrow()
        .job_leases()
        .any(|current| current.id == job)
    {
        return;
    }
    tracing::warn!(job = job.0, %error, "job failed");
    if matches!(error, JobError::Permanent(_)) {
        let transition = JobTransition::GiveUp { from: lease.state };
        let pause = Command::Job { job, transition }.as_job_owner(job, lease.owner);
        let _ = meta.propose_as(AUDIT_USER, pause, None).await;
    }
}
