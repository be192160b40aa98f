//! Requests to a worker from other threads, which cannot access its state directly.

use catalog::{Job, JobLease, TableName};
use jobs::JobError;
use peers::call::Contender;
use peers::call::epochs::{LaggingWorker, StaleStatement};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};

/// Capacity of a worker's request queue.
const WAITING_MAX: usize = 64;

/// A worker that does not reply within this time counts as lagging.
pub(crate) const WORKER_TIMEOUT: Duration = Duration::from_millis(200);

/// A request to a worker, with the channel for its reply.
pub(crate) enum WorkerRequest {
    /// Reports whether the worker or its statements still use an older epoch.
    CheckEpoch(EpochCheck, oneshot::Sender<WorkerLag>),
    /// Lists the statements that may be part of a cross-shard deadlock.
    Contenders(oneshot::Sender<Vec<Contender>>),
    /// Hands the statistics counted so far to the process.
    HandOverStatistics(oneshot::Sender<()>),
    /// Kills the statement with this number as a deadlock victim. Replies false if it has already finished.
    KillVictim(u64, oneshot::Sender<bool>),
    /// Resumes or cancels a DDL job in a session of its own.
    RunJob(Box<JobAttempt>),
}

/// One attempt of the job runner to resume or cancel a DDL job.
pub(crate) struct JobAttempt {
    pub lease: JobLease,
    pub job: Job,
    pub reply: oneshot::Sender<Result<(), JobError>>,
}

/// The parameters of an epoch check.
pub(crate) struct EpochCheck {
    pub epoch: u64,
    /// Only statements that may use these tables are reported.
    pub tables: Arc<[TableName]>,
    /// A session to ignore.
    pub except: Option<u32>,
}

/// The result of an epoch check on one worker.
#[derive(Debug, Default)]
pub(crate) struct WorkerLag {
    /// Set if the worker itself is still on an older epoch.
    pub worker: Option<LaggingWorker>,
    pub statements: Vec<StaleStatement>,
}

/// Creates a worker's request channel.
pub(crate) fn channel() -> (mpsc::Sender<WorkerRequest>, mpsc::Receiver<WorkerRequest>) {
    mpsc::channel(WAITING_MAX)
}
