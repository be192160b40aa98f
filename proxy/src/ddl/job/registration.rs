//! Registers a new DDL job in the catalog.

use crate::ddl::DdlExecutor;
use crate::ddl::alter::rollback_window::WindowsToClose;
use crate::session::ExecError;
use catalog::{Catalog, Command, JobId, NewJob, NewJobKind, Rejected, ShardId, TableName};
use errors::DdlError;
use meta_client::MetaError;
use std::sync::Arc;

impl DdlExecutor<'_> {
    /// Registers a job, with stages if it has `related` tables, and returns its id.
    pub(super) async fn new_job(
        &mut self,
        statement: &str,
        related: Option<Vec<TableName>>,
        objects: &[TableName],
        shards: &[ShardId],
        owner: u64,
    ) -> Result<JobId, ExecError> {
        let job = NewJob {
            database: self.client.database.name().map(str::to_string),
            objects: objects.to_vec(),
            shards: shards.to_vec(),
            kind: match related {
                Some(related) => NewJobKind::Alter(statement.to_string(), related),
                None => NewJobKind::Ddl(statement.to_string()),
            },
            owner,
            origin: self.job_origin(statement),
        };
        let catalog = self
            .propose_job(Command::StartJob(job), objects, shards.first())
            .await?;
        // The catalog may have advanced since, so identify the job by its objects, not by its id.
        let ours = catalog.jobs.values().find(|j| j.objects == objects);
        Ok(ours.ok_or(DdlError::JobCancelled)?.id)
    }

    /// Proposes the job, waiting for a conflicting job of another session where possible.
    pub(super) async fn propose_job(
        &mut self,
        command: Command,
        objects: &[TableName],
        lock_shard: Option<&ShardId>,
    ) -> Result<Arc<Catalog>, ExecError> {
        loop {
            let meta = &self.worker.shared.meta;
            let user = &self.client.user.name;
            // An index job holds no DDL lock, and may change the table and end before a proposal arrives.
            let planned = self.worker.catalog();
            let is_index_job = |id| {
                planned
                    .jobs
                    .get(&JobId(id))
                    .is_some_and(|j| j.is_index_job())
            };
            let proposed = match planned.check_unlocked(objects) {
                Err(busy @ Rejected::Busy(job, ..)) if is_index_job(job) => Err(busy.into()),
                _ => meta.propose_as(user, command.clone(), None).await,
            };
            let tries_again = match &proposed {
                Err(MetaError::Rejected(Rejected::Busy(job, ..))) => {
                    self.record_conflict(JobId(*job), objects, lock_shard).await;
                    self.wait_for_blocking_job(objects).await?
                }
                // A statement that has changed other objects cannot restart afterwards.
                Err(MetaError::Rejected(Rejected::Resharding(job, ..))) => {
                    !self.client.ddl.changed.is_empty()
                        && self
                            .close_rollback_window(JobId(*job), WindowsToClose::OfRebuilds)
                            .await?
                }
                _ => false,
            };
            if !tries_again {
                let catalog = proposed?;
                self.worker.set_catalog(catalog.clone());
                return Ok(catalog);
            }
        }
    }
}
