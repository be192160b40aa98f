//! The provisioning job: replaces the data of an instance with a copy of its shard's.
//!
//! The job leaves the server read-only and without a source, and the failover leader attaches it. The server
//! is changed only through a connection that holds a named lock and that a new owner kills, so a frozen
//! proxy that resumes can change nothing.

mod attempt;
mod clone;
mod donor;
mod dump_target;
mod logical_copy;
mod stored_dump;

pub use stored_dump::{DumpFiles, DumpStatement, StoredDump, StoredDumpFinder};

use crate::server::ReplicationConn;
use crate::topology::Topology;
use attempt::{Attempt, ProgressCell};
use bulk::ClusterShards;
use catalog::replication::ProvisioningJob;
use catalog::{Catalog, Change, Command, Instance, JobLease, JobState};
use donor::{Donor, DonorFailures};
use futures_util::future::LocalBoxFuture;
use instance::LoginSource;
use jobs::{JobError, JobHandler};
use meta_client::MetaService;
use shard::ShardDirectory;
use std::sync::Arc;
use std::time::Duration;

/// The user under which the job's changes appear in the audit log.
const AUDIT_USER: &str = "job runner";
/// Attempts before the job is paused.
const ATTEMPTS_MAX: u32 = 20;
const REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// An attempt fails after this long without progress. Dropping a large database can take minutes.
const STALL_TIMEOUT: Duration = Duration::from_secs(15 * 60);

/// Runs provisioning jobs.
#[derive(Clone)]
pub struct ProvisionHandler {
    /// The metadata service.
    pub meta: Arc<dyn MetaService>,
    /// The management accounts.
    pub logins: LoginSource,
    /// This process's handles of the primaries.
    pub shards: Arc<ShardDirectory>,
    /// The state of the replicas.
    pub topology: Arc<Topology>,
    /// Finds the backup from which a MariaDB replica can start.
    pub backups: StoredDumpFinder,
}

/// What the attempts of one process tell the later ones.
#[derive(Default)]
struct AttemptHistory {
    last_clone: clone::LastClone,
    failures: DonorFailures,
}

impl JobHandler for ProvisionHandler {
    fn run(&self, lease: JobLease) -> LocalBoxFuture<'_, ()> {
        let this = self.clone();
        Box::pin(bulk::thread::run(async move || {
            let history = AttemptHistory::default();
            let attempt = async || {
                let progress = ProgressCell::new("starting");
                tokio::select! {
                    result = this.provision(lease, &progress, &history) => result,
                    stalled = this.report_until_stalled(lease, &progress) => Err(stalled),
                }
            };
            jobs::retry_job(&*this.meta, lease, ATTEMPTS_MAX, attempt).await;
        }))
    }
}

impl ProvisionHandler {
    async fn provision(
        &self,
        lease: JobLease,
        progress: &ProgressCell,
        history: &AttemptHistory,
    ) -> Result<(), JobError> {
        let mut updates = self.meta.watch();
        let may_start = |catalog: &Arc<Catalog>| {
            let obstacle = obstacle(catalog, lease);
            if let Some(stage) = obstacle.filter(|stage| *stage != progress.get().0.stage) {
                progress.set_stage(stage);
            }
            obstacle.is_none()
        };
        let catalog = updates.wait_for(may_start).await.map(|now| now.clone());
        let catalog = catalog.map_err(|e| JobError::Transient(e.to_string()))?;
        let Some(job) = catalog.provisioning_job(lease.id) else {
            return Ok(());
        };
        let shard = job.shard;
        let attempt = Attempt {
            meta: &*self.meta,
            logins: &self.logins,
            lease,
            catalog: &catalog,
            shard,
            target: job.target,
            progress,
        };
        progress.set_stage("connecting");
        let server = attempt.lock_target().await?;
        let backups = Some(self.backups).filter(|_| server.mariadb);
        let donor = Donor::choose(&attempt, &self.topology, backups, &history.failures).await;
        // A stall ends the attempt from outside, so it counts as failed from the start.
        history.failures.record(&donor);
        let replica = donor.replica().map(|replica| replica.id);
        let source = donor.replica().unwrap_or(shard.primary());
        let is_primary = matches!(donor, Donor::Primary);
        let has_lost_donor = |now: &Arc<Catalog>| {
            now.shards.get(&shard.id).is_none_or(|now| {
                let is_trusted = |id| now.instance(id).is_some_and(Instance::is_active);
                now.term != shard.term
                    || now.replication.has_binlog_gap
                    || now.replication.binlog_generation != shard.replication.binlog_generation
                    || replica.is_some_and(|id| !is_trusted(id))
                    || !is_primary && now.replication.divergences != shard.replication.divergences
            })
        };
        // The lock is held until the job has ended.
        let _server = tokio::select! {
            server = self.copy(&attempt, server, donor, history) => server?,
            () = self.topology.until_unreachable(shard.id, source.id) => {
                return Err(JobError::Transient(format!("instance {} does not respond", source.name)));
            }
            _ = updates.wait_for(has_lost_donor) => {
                let why = format!("an instance of shard {} changed or failed during the copy", shard.name);
                return Err(JobError::Transient(why));
            }
        };
        let finish =
            Command::FinishProvisioning { job: lease.id }.as_job_owner(lease.id, lease.owner);
        let finished = self.meta.propose_as(AUDIT_USER, finish, None).await;
        finished
            .map(drop)
            .map_err(|e| JobError::Transient(e.to_string()))
    }

    /// Overwrites `server`, the locked target. Returns the connection that has the lock afterwards.
    async fn copy(
        &self,
        attempt: &Attempt<'_>,
        mut server: ReplicationConn,
        donor: Donor<'_>,
        history: &AttemptHistory,
    ) -> Result<ReplicationConn, JobError> {
        let instance = donor.replica().unwrap_or(attempt.shard.primary());
        let is_of_replica = donor.replica().is_some();
        if let Donor::Backup(dump) = donor {
            stored_dump::load(attempt, &mut server, *dump).await?;
        } else if server.mariadb {
            let shards = ClusterShards {
                meta: self.meta.clone(),
                directory: self.shards.clone(),
            };
            logical_copy::run(attempt, &mut server, instance, shards).await?;
        } else {
            server = clone::run(attempt, server, instance, &history.last_clone).await?;
        }
        if is_of_replica {
            // The donor may not have applied the last commits before a failover.
            attempt.check_own_commits(&server.executed().await?).await?;
        }
        Ok(server)
    }

    /// Reports changes of the progress, and returns once the attempt has stalled.
    async fn report_until_stalled(&self, lease: JobLease, cell: &ProgressCell) -> JobError {
        let mut reported = None;
        loop {
            tokio::time::sleep(REPORT_INTERVAL).await;
            let (progress, updated_at) = cell.get();
            if updated_at.elapsed() > STALL_TIMEOUT {
                let minutes = STALL_TIMEOUT.as_secs() / 60;
                let stage = progress.stage;
                return JobError::Transient(format!(
                    "no progress for {minutes} minutes while {stage}"
                ));
            }
            if reported.as_ref() != Some(&progress) {
                let change = Change::ReportProvisionProgress {
                    job: lease.id,
                    progress: progress.clone(),
                };
                let submitted = self.meta.submit(AUDIT_USER, change, None).await;
                reported = submitted.is_ok().then_some(progress);
            }
        }
    }
}

/// Returns what the job must wait for, as its stage. A job that has ended waits for nothing.
fn obstacle(catalog: &Catalog, lease: JobLease) -> Option<&'static str> {
    let ProvisioningJob { shard, target, .. } = catalog.provisioning_job(lease.id)?;
    // The copy would have the unlogged commits, which a failover discards everywhere else.
    if shard.replication.has_binlog_gap {
        return Some("waiting for a primary that writes its binlog");
    }
    // A MySQL server is the donor of one clone at a time.
    let has_earlier_job = catalog.provisioning_jobs().any(|other| {
        other.shard.id == shard.id
            && other.lease.id < lease.id
            && other.lease.state != JobState::Paused
    });
    let must_wait = has_earlier_job || target.acknowledges || shard.replication.change.is_some();
    must_wait.then_some("waiting for failovers and earlier copies to end")
}
