//! What backup jobs need from their proxy.

use crate::error::{BackupError, failed};
use crate::progress::TransferProgress;
use crate::repository::Repository;
use catalog::{Catalog, Change, Instance, JobLease, Shard};
use instance::InstanceConn;
use meta_client::{MetaError, MetaService};
use serde::Deserialize;
use shard::{Login, ShardDirectory};
use std::cell::{Cell, RefCell};
use std::sync::Arc;
use std::time::Duration;

/// The user under which the jobs' changes appear in the audit log.
pub(super) const AUDIT_USER: &str = "job runner";
/// Timeout for a login and for the short queries after it.
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// `[backup]`: the settings that the admin API must not be able to change.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct BackupConfig {
    /// The shell command that writes a server's data files to standard output, for physical backups.
    pub physical_command: Option<String>,
}

/// The parts of a proxy that backup jobs use.
#[derive(Clone)]
pub struct BackupContext {
    /// The metadata service.
    pub meta: Arc<dyn MetaService>,
    /// The handles of the primaries.
    pub shards: Arc<ShardDirectory>,
    /// The channel to all proxies.
    pub peers: peers::Peers,
    /// The management accounts.
    pub logins: instance::LoginSource,
    /// The state of the replicas.
    pub topology: Arc<ha::Topology>,
    /// The settings of cuts.
    pub transactions: txn::TransactionConfig,
    /// The `[backup]` section.
    pub config: BackupConfig,
}

impl BackupContext {
    pub(super) fn catalog(&self) -> Arc<Catalog> {
        self.meta.watch().borrow().clone()
    }

    /// Returns the management login of a shard's current primary.
    pub(super) fn primary_login(&self, shard: &str) -> Result<Login, BackupError> {
        let login = self
            .shards
            .all()
            .get(shard)
            .map(|handle| handle.privileged_login().clone());
        login.ok_or_else(|| failed("this proxy is not connected to it"))
    }

    pub(super) async fn connect(
        &self,
        shard: &Shard,
        instance: &Instance,
    ) -> Result<InstanceConn, BackupError> {
        let login =
            (self.logins)(&shard.name).map_err(|why| BackupError::Refused(why.to_string()))?;
        let connected = tokio::time::timeout(
            REQUEST_TIMEOUT,
            InstanceConn::connect(&login, &instance.host, instance.port),
        );
        let connected = connected.await.map_err(failed).and_then(|conn| Ok(conn?));
        connected
            .map_err(|error| error.on(&format!("cannot connect to instance {}", instance.name)))
    }
}

/// One running job.
pub(super) struct JobContext {
    pub shared: BackupContext,
    pub lease: JobLease,
    pub progress: TransferProgress,
    /// The backup whose files are removed if the job ends now.
    pub unfinished: Cell<Option<String>>,
    /// The error in the job history; `None` until this process has set it.
    error: RefCell<Option<String>>,
}

impl JobContext {
    pub(super) fn new(shared: BackupContext, lease: JobLease, progress: TransferProgress) -> Self {
        Self {
            shared,
            lease,
            progress,
            unfinished: Cell::default(),
            error: RefCell::default(),
        }
    }

    /// Fails if this cluster must not add restore points to the repository.
    pub(super) async fn check_repository(
        &self,
        repository: &Repository,
    ) -> Result<(), BackupError> {
        repository.check_writer(&self.shared.catalog().cluster)?;
        let list = repository.summaries().await?;
        let last = list
            .iter()
            .next_back()
            .and_then(|manifest| manifest.points.last());
        // New points would sort before the existing ones.
        if last.is_some_and(|point| point.epoch > self.shared.catalog().epoch) {
            return Err(failed(format!(
                "{} has restore points from a later catalog than the cluster's: use a new location",
                repository.location
            )));
        }
        Ok(())
    }

    /// Fails if the catalog is no longer at `epoch`.
    pub(super) async fn report_progress(&self, epoch: Option<u64>) -> Result<(), MetaError> {
        let job = self.lease.id;
        let progress = self.progress.get();
        let report = Change::ReportProvisionProgress { job, progress };
        self.shared
            .meta
            .submit(AUDIT_USER, report, epoch)
            .await
            .map(drop)
    }

    /// Records the job's last error; an empty one clears it.
    pub(super) async fn report_error(&self, error: &str) {
        if self.error.borrow().as_deref() == Some(error) {
            return;
        }
        let job = self.lease.id;
        let error = error.to_string();
        if !error.is_empty() {
            tracing::warn!(job = job.0, error, "backup job failed");
        }
        let report = Change::ReportJobError {
            job,
            error: error.clone(),
        };
        if self
            .shared
            .meta
            .submit(AUDIT_USER, report, None)
            .await
            .is_ok()
        {
            self.error.replace(Some(error));
        }
    }
}
