//! Proposes the catalog changes of a DDL statement. Each proposal costs a Raft round and an update of every
//! proxy, so the progress of a job is queued and recorded together with its next step.
//!
//! A shard whose response is lost with the queue stays marked as sent, which a retry resolves.

use super::progress::ActiveJob;
use crate::ddl::DdlExecutor;
use crate::session::ExecError;
use catalog::{Catalog, Command, ShardProgress};
use errors::{Cause, MetadataError};
use std::sync::Arc;

/// Returns true if the metadata service has rejected a command as invalid.
fn is_invalid(error: &ExecError) -> bool {
    let is_it =
        |cause: &Cause| matches!(cause, Cause::Metadata(MetadataError::InvalidChange { .. }));
    matches!(error, ExecError::Error(e) if is_it(e.cause()))
}

impl DdlExecutor<'_> {
    /// Proposes a catalog change, after the queued progress. This worker uses the new catalog at once; others
    /// follow asynchronously.
    pub(crate) async fn propose(&mut self, command: Command) -> Result<Arc<Catalog>, ExecError> {
        let queued = std::mem::take(&mut self.queued_progress);
        if !queued.is_empty() {
            let steps = queued.iter().chain([&command]).cloned().collect();
            match self.propose_alone(Command::JobSteps(steps)).await {
                // The progress must be recorded even if the command is invalid.
                Err(error) if is_invalid(&error) => {}
                result => return result,
            }
        }
        for step in queued {
            self.propose_alone(step).await?;
        }
        self.propose_alone(command).await
    }

    async fn propose_alone(&self, command: Command) -> Result<Arc<Catalog>, ExecError> {
        let meta = &self.worker.shared.meta;
        let catalog = meta
            .propose_as(&self.client.user.name, command, None)
            .await?;
        self.worker.set_catalog(catalog.clone());
        Ok(catalog)
    }

    /// Queues the progress of the job's shard at index `i` for the next proposal.
    pub(super) fn queue_progress(&mut self, job: &ActiveJob, i: usize, progress: ShardProgress) {
        self.queued_progress.push(job.as_owner(Command::Progress {
            job: job.id,
            shard: job.shards[i].0,
            progress,
        }));
    }

    /// Records the queued progress in the catalog.
    pub(crate) async fn flush_progress(&mut self) -> Result<(), ExecError> {
        match self.queued_progress.pop() {
            Some(last) => Box::pin(self.propose(last)).await.map(drop),
            None => Ok(()),
        }
    }

    /// Records, in the catalog only, that the statement is about to be sent to the shards at these indexes.
    pub(crate) async fn record_sent(
        &mut self,
        job: &ActiveJob,
        indexes: &[usize],
    ) -> Result<(), ExecError> {
        self.queue_streamed(job);
        for &i in indexes {
            self.queue_progress(job, i, job.sent(i, "no response yet"));
        }
        self.flush_progress().await
    }

    /// Records the progress of the job's shard at index `i`.
    pub(crate) async fn record_progress(
        &mut self,
        job: &mut ActiveJob,
        i: usize,
        progress: ShardProgress,
    ) -> Result<(), ExecError> {
        job.shards[i].1 = progress.clone();
        self.queue_progress(job, i, progress);
        self.flush_progress().await
    }
}
