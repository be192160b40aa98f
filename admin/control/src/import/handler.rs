//! Runs import jobs for the job runner.

use super::table::{ImportParams, abandon, end_failed_job, run_job};
use crate::Cluster;
use catalog::{Job, JobKind, JobLease, JobState};
use futures_util::future::LocalBoxFuture;
use jobs::{JobError, JobHandler};
use meta_client::MetaError;
use std::sync::Arc;

/// The job handler for imports.
pub struct ImportHandler(pub Arc<Cluster>);

impl ImportHandler {
    async fn attempt(&self, lease: JobLease, job: Job) -> Result<(), MetaError> {
        let cluster = &*self.0;
        let (JobKind::Import(import), [name], JobState::Background) =
            (job.kind, &job.objects[..], lease.state)
        else {
            return abandon(cluster, lease).await;
        };
        let run = async {
            let request = ImportParams {
                name: name.clone(),
                rule: cluster.parse_clause(&import.clause)?,
                clause: import.clause,
                who: job.origin.user.clone(),
                dry_run: false,
            };
            run_job(cluster, &request, lease).await
        };
        match run.await {
            Ok(_) => Ok(()),
            Err(error @ MetaError::Rejected(_)) => end_failed_job(cluster, lease, &error).await,
            Err(error) => Err(error),
        }
    }
}

impl JobHandler for ImportHandler {
    fn run(&self, lease: JobLease) -> LocalBoxFuture<'_, ()> {
        let attempt = async move |job| {
            let done = self.attempt(lease, job).await;
            done.map_err(|error| JobError::Transient(error.to_string()))
        };
        Box::pin(jobs::run_with_retries(&*self.0.meta, lease, attempt))
    }
}
