//! One attempt of a provisioning job: its progress, and the checks that allow it to overwrite a server.

use crate::server::{LOCK_WAIT_S, ReplicationConn};
use catalog::replication::{CopyProgress, ProvisioningJob};
use catalog::{Catalog, Instance, JobLease, Shard};
use futures_util::future::join_all;
use instance::{InstanceConn, InstanceError, InstanceLogin, LoginSource};
use jobs::JobError;
use meta_client::MetaService;
use mysql_async::prelude::Queryable;
use shard::GtidSet;
use std::cell::RefCell;
use std::time::Duration;
use tokio::time::{Instant, timeout};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// How long another instance may take to show that it is not the target.
const IDENTITY_TIMEOUT: Duration = Duration::from_secs(3);

/// The progress of an attempt, and when it was last updated.
pub(super) struct ProgressCell(RefCell<(CopyProgress, Instant)>);

impl ProgressCell {
    pub(super) fn new(stage: &str) -> Self {
        let progress = CopyProgress {
            stage: stage.to_string(),
            ..Default::default()
        };
        Self(RefCell::new((progress, Instant::now())))
    }

    pub(super) fn get(&self) -> (CopyProgress, Instant) {
        self.0.borrow().clone()
    }

    pub(super) fn set_stage(&self, stage: &str) {
        self.0.swap(&Self::new(stage).0);
    }

    pub(super) fn add_bytes(&self, bytes: u64) {
        let progress = self.get().0;
        self.set_bytes(progress.done_bytes + bytes, progress.total_bytes);
    }

    /// Sets the byte counts. A dump can be larger than its estimate.
    pub(super) fn set_bytes(&self, done: u64, total: u64) {
        let (progress, updated_at) = &mut *self.0.borrow_mut();
        progress.done_bytes = done;
        progress.total_bytes = total.max(done);
        *updated_at = Instant::now();
    }
}

/// An attempt to copy `shard` to `target`.
pub(super) struct Attempt<'a> {
    pub meta: &'a dyn MetaService,
    pub logins: &'a LoginSource,
    pub lease: JobLease,
    /// The catalog at the start of the attempt.
    pub catalog: &'a Catalog,
    pub shard: &'a Shard,
    pub target: &'a Instance,
    pub progress: &'a ProgressCell,
}

impl Attempt<'_> {
    pub(super) fn login(&self) -> Result<InstanceLogin, JobError> {
        (self.logins)(&self.shard.name).map_err(|why| JobError::Permanent(why.to_string()))
    }

    /// Connects to an instance of the shard.
    pub(super) async fn connect(&self, instance: &Instance) -> Result<InstanceConn, JobError> {
        let login = self.login()?;
        let connected = timeout(
            CONNECT_TIMEOUT,
            InstanceConn::connect(&login, &instance.host, instance.port),
        )
        .await;
        let failed =
            |e| JobError::Transient(format!("cannot connect to instance {}: {e}", instance.name));
        connected
            .unwrap_or(Err(InstanceError::Timeout))
            .map_err(failed)
    }

    /// Returns the only connection that may change the target. Its statements are not logged.
    pub(super) async fn lock_target(&self) -> Result<ReplicationConn, JobError> {
        let mut server = ReplicationConn::new(self.connect(self.target).await?).await?;
        server
            .take_lock("provision", &self.catalog.cluster, LOCK_WAIT_S)
            .await?;
        // If the job is cancelled while this process is frozen, nobody kills the connection.
        server.run("SET SESSION wait_timeout = 120").await?;
        // Only now: a later owner would kill the connection, and an earlier takeover shows here.
        let state = self
            .meta
            .state()
            .await
            .map_err(|e| JobError::Transient(e.to_string()))?;
        let job = self.lease.id;
        let name = &self.target.name;
        let is_owned = state.catalog.provisioning_job(job).is_some_and(
            |ProvisioningJob { lease, target, .. }| {
                lease == self.lease
                    && target.address() == self.target.address()
                    && !target.acknowledges
            },
        );
        if !is_owned {
            return Err(JobError::Transient(format!(
                "this proxy no longer provisions instance {name}"
            )));
        }
        self.check_identity(&mut server, &state.catalog).await?;
        Ok(server)
    }

    /// Fails if the target is another instance of the cluster under a second address.
    async fn check_identity(
        &self,
        server: &mut InstanceConn,
        catalog: &Catalog,
    ) -> Result<(), JobError> {
        let lock = format!("'shardwright_job_{}_{}'", self.lease.id.0, server.conn.id());
        server.run(&format!("DO GET_LOCK({lock}, 0)")).await?;
        let sql = &format!("SELECT IS_USED_LOCK({lock}) IS NOT NULL");
        let lists = [&catalog.shards, &catalog.joining, &catalog.external_servers];
        let shards = lists.into_iter().flat_map(|list| list.values());
        let all = shards.flat_map(|shard| {
            shard
                .instances()
                .iter()
                .map(move |instance| (shard, instance))
        });
        let checks = all
            .filter(|(_, other)| other.id != self.target.id)
            .map(|(shard, other)| {
                timeout(IDENTITY_TIMEOUT, async move {
                    let login = (self.logins)(&shard.name).ok()?;
                    let mut server = InstanceConn::connect(&login, &other.host, other.port)
                        .await
                        .ok()?;
                    let sees_lock: bool = server.conn.query_first(sql.as_str()).await.ok()??;
                    sees_lock.then_some(other)
                })
            });
        match join_all(checks)
            .await
            .into_iter()
            .flatten()
            .flatten()
            .next()
        {
            None => Ok(()),
            Some(other) => Err(JobError::Permanent(format!(
                "instance {} is the same server as instance {}; cancel the job",
                self.target.name, other.name
            ))),
        }
    }

    /// Fails if the target, a former primary, would have to replicate its own commits from `position`. Its
    /// receiver would discard them.
    pub(super) async fn check_own_commits(&self, position: &GtidSet) -> Result<(), JobError> {
        let mut target = ReplicationConn::new(self.connect(self.target).await?).await?;
        let identity = target.identity().await?;
        let mut primary = self.connect(self.shard.primary()).await?;
        if position.lacks_commits_of(&identity, &primary.executed().await?) {
            let name = &self.target.name;
            let why = format!("the copy lacks commits that instance {name} made as the primary");
            return Err(JobError::Transient(why));
        }
        Ok(())
    }

    /// Stops everything that writes to the target or holds locks on it.
    pub(super) async fn isolate(&self, server: &mut ReplicationConn) -> Result<(), JobError> {
        server.isolate().await?;
        let name = &self.target.name;
        let failed =
            |error| format!("cannot roll back the XA branches of instance {name}: {error}");
        server
            .roll_back_prepared()
            .await
            .map_err(|error| JobError::Transient(failed(error)))
    }
}
