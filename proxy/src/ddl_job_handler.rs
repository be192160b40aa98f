//! Runs DDL jobs for the job runner, by handing each attempt to a worker.

use crate::process_state::Shared;
use crate::worker_request::{JobAttempt, WorkerRequest};
use catalog::{Job, JobLease};
use futures_util::future::LocalBoxFuture;
use jobs::{JobError, JobHandler};
use std::sync::Arc;
use tokio::sync::oneshot;

/// The job handler for schema changes.
pub struct DdlJobHandler(pub Arc<Shared>);

impl DdlJobHandler {
    async fn attempt(&self, lease: JobLease, job: Job) -> Result<(), JobError> {
        let stopped = || JobError::Transient("the proxy is shutting down".to_string());
        let (reply, result) = oneshot::channel();
        let request = WorkerRequest::RunJob(Box::new(JobAttempt { lease, job, reply }));
        let worker = self.0.worker_queues.first().ok_or_else(stopped)?;
        worker.send(request).await.map_err(|_| stopped())?;
        result.await.map_err(|_| stopped())?
    }
}

impl JobHandler for DdlJobHandler {
    fn run(&self, lease: JobLease) -> LocalBoxFuture<'_, ()> {
        let attempt = async move |job| self.attempt(lease, job).await;
        Box::pin(jobs::run_with_retries(&*self.0.meta, lease, attempt))
    }
}
