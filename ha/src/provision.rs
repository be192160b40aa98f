//! The provisioning job: replaces the data of an instance with a copy of its shard's primary.
//!
//! The job leaves the server read-only and without a source, and the failover leader attaches it. The server
//! is changed only through a connection that holds a named lock and that a new owner kills, so a frozen
//! proxy that resumes can change nothing.

mod attempt;
mod clone;
mod logical_copy;

use crate::server::LoginSource;
use attempt::{Attempt, ProgressCell};
use catalog::replication::ProvisioningJob;
use catalog::{Catalog, Change, Command, JobLease, JobState};
use futures_util::future::LocalBoxFuture;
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
pub struct ProvisionHandler {
    /// The metadata service.
    pub meta: Arc<dyn MetaService>,
    /// The management accounts.
    pub logins: LoginSource,
    /// This process's handles of the primaries.
    pub shards: Arc<ShardDirectory>,
}

impl JobHandler for ProvisionHandler {
    fn run(&self, lease: JobLease) -> LocalBoxFuture<'_, ()> {
        Box::pin(async move {
            let last_clone = clone::LastClone::default();
            let attempt = async || {
                let progress = ProgressCell::new("starting");
                tokio::select! {
                    result = self.provision(lease, &progress, &last_clone) => result,
                    stalled = self.report_until_stalled(lease, &progress) => Err(stalled),
                }
            };
            jobs::retry_job(&*self.meta, lease, ATTEMPTS_MAX, attempt).await;
        })
    }
}

impl ProvisionHandler {
    async fn provision(
        &self,
        lease: JobLease,
        progress: &ProgressCell,
        last_clone: &clone::LastClone,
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
        let Some(ProvisioningJob { shard, target, .. }) = catalog.provisioning_job(lease.id) else {
            return Ok(());
        };
        let attempt = Attempt {
            meta: &*self.meta,
            logins: &self.logins,
            lease,
            catalog: &catalog,
            shard,
            target,
            progress,
        };
        let copy = async {
            progress.set_stage("connecting");
            let mut server = attempt.lock_target().await?;
            if server.mariadb {
                logical_copy::run(&attempt, &mut server, &self.shards).await?;
            } else {
                server = clone::run(&attempt, server, last_clone).await?;
            }
            Ok::<_, JobError>(server)
        };
        let has_lost_donor = |now: &Arc<Catalog>| {
            now.shards
                .get(&shard.id)
                .is_none_or(|s| s.term != shard.term || s.replication.has_binlog_gap)
        };
        // The lock is held until the job has ended.
        let _server = tokio::select! {
            server = copy => server?,
            _ = updates.wait_for(has_lost_donor) => {
                let why = format!("the primary of shard {} changed or failed during the copy", shard.name);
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
