//! Runs index jobs for the job runner; see [`catalog::index_job`].

use super::build::IndexBuild;
use super::error::IndexError;
use super::stale_entries;
use crate::ReshardError;
use crate::cutover::drain::wait_for_epoch;
use crate::server::connections::{Role, Servers, ShardConns};
use crate::server::fencing::fence_deregistered_proxies;
use catalog::index_job::{IndexCommand, IndexJob, IndexTask};
use catalog::{
    Capability, Catalog, Change, Command, Job, JobKind, JobLease, JobState, ShardId, ShardProgress,
    Table, TableName,
};
use futures_util::future::LocalBoxFuture;
use jobs::{JobError, JobHandler};
use meta_client::MetaService;
use peers::Peers;
use schema::global_index::plan_indexes;
use shard::ShardDirectory;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::Instant;
use txn::undo::setup::{UndoSetup, disable_undo_log, has_undo_tables};

/// Limit on the index jobs that one proxy works on at a time; each has several connections per shard.
const RUNNING_MAX: usize = 4;
/// How long one attempt waits for statements that are older than the indexes.
const BARRIER_TIMEOUT: Duration = Duration::from_secs(60);

/// The job handler for index jobs.
#[derive(Clone)]
pub struct IndexJobHandler {
    servers: Servers,
    peers: Peers,
    running: Arc<Semaphore>,
}

impl JobHandler for IndexJobHandler {
    fn run(&self, lease: JobLease) -> LocalBoxFuture<'_, ()> {
        let attempt = async move |job| {
            let handler = self.clone();
            let done = bulk::thread::run(async move || handler.attempt(lease, job).await).await;
            done.map_err(|error| JobError::Transient(error.to_string()))
        };
        Box::pin(jobs::run_with_retries(&*self.servers.meta, lease, attempt))
    }
}

impl IndexJobHandler {
    /// Creates the handler of this process. `peers` is the RPC client for all proxies.
    pub fn new(meta: Arc<dyn MetaService>, shards: Arc<ShardDirectory>, peers: Peers) -> Self {
        Self {
            servers: Servers::without_job(meta, shards),
            peers,
            running: Arc::new(Semaphore::new(RUNNING_MAX)),
        }
    }

    async fn propose(
        &self,
        lease: JobLease,
        command: Command,
    ) -> Result<Arc<Catalog>, ReshardError> {
        let command = command.as_job_owner(lease.id, lease.owner);
        Ok(self.servers.meta.propose(command, None).await?)
    }

    async fn attempt(&self, lease: JobLease, job: Job) -> Result<(), ReshardError> {
        let catalog = self.servers.catalog();
        let done = match (&job.kind, job.objects.first(), lease.state) {
            (JobKind::Index(index), Some(name), JobState::Background) => {
                let _permit = self.running.acquire().await;
                match index.task {
                    IndexTask::Drop => self.drop_table(&catalog, name).await,
                    IndexTask::Build | IndexTask::Rebuild => self.build(lease, name, index).await,
                }
            }
            _ => Err(IndexError::Unindexable("the job was cancelled".to_string())),
        };
        let end = match done {
            Ok(()) => IndexCommand::Finish(job.id),
            Err(IndexError::Transient(error)) => return Err(error),
            Err(error) => {
                tracing::warn!(job = job.id.0, %error, "index job failed");
                let report = Change::ReportJobError {
                    job: job.id,
                    error: error.to_string(),
                };
                self.servers.meta.submit("", report, None).await?;
                IndexCommand::Fail(job.id, error.to_string())
            }
        };
        self.propose(lease, Command::Index(end)).await.map(drop)
    }

    async fn build(
        &self,
        lease: JobLease,
        name: &TableName,
        job: &IndexJob,
    ) -> Result<(), IndexError> {
        let catalog = self.create_indexes(lease, name).await?;
        let until = Instant::now() + BARRIER_TIMEOUT;
        wait_for_epoch(
            &self.servers,
            &self.peers,
            vec![name.clone()],
            catalog.epoch,
            until,
        )
        .await?;
        let meta = self.servers.meta.clone();
        let directory = self.servers.shards.clone();
        let sources = Vec::from_iter(job.shards.iter().map(|(shard, _)| *shard));
        fence_deregistered_proxies(meta, directory, &sources).await?;
        let mut build =
            IndexBuild::new(&self.servers, &catalog, table_in(&catalog, name)?, lease.id)?;
        let left = job.shards.iter().filter(|(_, p)| *p != ShardProgress::Done);
        let left: Vec<ShardId> = left.map(|(shard, _)| *shard).collect();
        let is_new = job.shards.iter().all(|(_, p)| *p == ShardProgress::Pending);
        if job.task == IndexTask::Rebuild && is_new {
            for key in &build.keys {
                let check_owner = async || self.check_owner(lease).await;
                stale_entries::remove(&build.engine, key, lease.id, check_owner).await?;
            }
        }
        if is_new {
            // From here on no entry may be removed: the backfill does not go back to restore it.
            let last = "writing entries".to_string();
            self.record(lease, &left, ShardProgress::Sent { last, before: None })
                .await?;
        }
        build.fill_from(&left).await?;
        self.record(lease, &left, ShardProgress::Done).await
    }

    async fn record(
        &self,
        lease: JobLease,
        shards: &[ShardId],
        progress: ShardProgress,
    ) -> Result<(), IndexError> {
        for shard in shards {
            let command = Command::Progress {
                job: lease.id,
                shard: *shard,
                progress: progress.clone(),
            };
            self.propose(lease, command).await?;
        }
        Ok(())
    }

    /// Fails unless the metadata service confirms the lease now.
    async fn check_owner(&self, lease: JobLease) -> Result<(), IndexError> {
        let state = self
            .servers
            .meta
            .state()
            .await
            .map_err(ReshardError::from)?;
        if state.catalog.job_leases().any(|current| current == lease) {
            return Ok(());
        }
        Err(ReshardError::new("the job has been paused or taken over").into())
    }

    /// Creates and attaches the indexes that the table lacks, and returns a catalog that has them.
    async fn create_indexes(
        &self,
        lease: JobLease,
        name: &TableName,
    ) -> Result<Arc<Catalog>, IndexError> {
        // The cached catalog may lack the indexes of an attempt whose outcome was unknown.
        let catalog = self
            .servers
            .meta
            .state()
            .await
            .map_err(ReshardError::from)?
            .catalog;
        let new = plan_indexes(&catalog, table_in(&catalog, name)?);
        let new = new.map_err(|why| IndexError::Unindexable(why.to_string()))?;
        if new.is_empty() {
            return Ok(Arc::new(catalog));
        }
        // Attempts during an outage must not register one table after another.
        let mut conns = self.connections();
        for shard in new
            .iter()
            .flat_map(|n| catalog.shards_defining(&n.table.placement))
        {
            conns.on(shard).await?;
        }
        let records = new.iter().map(|n| (&n.table).into()).collect();
        self.propose(
            lease,
            Command::Index(IndexCommand::Register(lease.id, records)),
        )
        .await?;
        let mut created = Vec::new();
        for mut one in new {
            for shard in catalog.shards_defining(&one.table.placement) {
                one.create(conns.on(shard).await?).await?;
            }
            created.push((one.index, one.table.definition));
        }
        let attach = IndexCommand::Attach(lease.id, created);
        Ok(self.propose(lease, Command::Index(attach)).await?)
    }

    /// No statement uses a detached table, and DROP TABLE waits for the transactions that have.
    async fn drop_table(&self, catalog: &Catalog, name: &TableName) -> Result<(), IndexError> {
        let mut conns = self.connections();
        for shard in catalog.shards_with(Capability::NativeSql) {
            let conn = conns.on(shard).await?;
            if has_undo_tables(conn).await?
                && let UndoSetup::Busy(why) | UndoSetup::Refused(why) =
                    disable_undo_log(conn, name).await?
            {
                return Err(ReshardError::new(format!("cannot drop {name} yet: {why}")).into());
            }
            conn.run_write(&format!("DROP TABLE IF EXISTS {}", name.quoted()))
                .await?;
        }
        Ok(())
    }

    fn connections(&self) -> ShardConns {
        ShardConns::new(self.servers.clone(), Role::Prepare)
    }
}

fn table_in<'c>(catalog: &'c Catalog, name: &TableName) -> Result<&'c Arc<Table>, IndexError> {
    let table = catalog.tables.get(name);
    table.ok_or_else(|| IndexError::Unindexable(format!("there is no table {name}")))
}
