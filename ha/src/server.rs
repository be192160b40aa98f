//! Probes and changes one instance's replication, in the dialects of MariaDB and MySQL.

mod actions;
mod events;
mod liveness;
mod lossy_settings;
mod process_list;
mod row_locks;
mod status;

pub(crate) use actions::ReplicationLogin;
pub(crate) use liveness::Liveness;
pub use lossy_settings::lossy_settings;

use crate::observation::{ProbeFailure, SourceStatus};
use errors::number::ER_SERVER_SHUTDOWN;
use instance::{InstanceConn, InstanceError, InstanceLogin};
use std::ops::{Deref, DerefMut};
use std::time::{Duration, Instant};

/// How long a killed holder of a named lock usually gets to end, in seconds.
pub(crate) const LOCK_WAIT_S: u32 = 2;
/// Timeout for a probe of a connected server.
pub(crate) const PROBE_TIMEOUT: Duration = Duration::from_millis(1_500);

impl From<&InstanceError> for ProbeFailure {
    /// Returns what the error says about the server.
    fn from(error: &InstanceError) -> Self {
        match error {
            InstanceError::Driver(mysql_async::Error::Io(mysql_async::IoError::Io(e)))
                if e.kind() == std::io::ErrorKind::ConnectionRefused =>
            {
                Self::Refused
            }
            InstanceError::RelayLogStalled(_) => Self::DiskStalled,
            InstanceError::Unexpected(_) => Self::Rejected,
            _ if error.code().is_some_and(|code| code != ER_SERVER_SHUTDOWN) => Self::Rejected,
            _ => Self::Silent,
        }
    }
}

/// An [`InstanceConn`] with what its probes remember about the server. Its methods have no timeouts.
pub struct ReplicationConn {
    instance: InstanceConn,
    /// True if MySQL has loaded the semi-sync plugins whose variables say `source` and `replica`.
    has_new_plugins: bool,
    commit_sample: Option<process_list::CommitSample>,
    applier_sample: Option<row_locks::ApplierSample>,
    row_locks_listed_at: Option<Instant>,
    /// The replication that the last probe or liveness check found.
    last_source: Option<SourceStatus>,
    /// What the first probe found. Only a restart changes it.
    has_binlog_filter: Option<bool>,
}

impl Deref for ReplicationConn {
    type Target = InstanceConn;

    fn deref(&self) -> &InstanceConn {
        &self.instance
    }
}

impl DerefMut for ReplicationConn {
    fn deref_mut(&mut self) -> &mut InstanceConn {
        &mut self.instance
    }
}

impl ReplicationConn {
    /// Connects and logs in.
    pub(crate) async fn connect(
        login: &InstanceLogin,
        host: &str,
        port: u16,
    ) -> Result<Self, InstanceError> {
        Self::new(InstanceConn::connect(login, host, port).await?).await
    }

    /// Takes over a connection, and finds out which semi-sync plugins its server has.
    pub async fn new(mut instance: InstanceConn) -> Result<Self, InstanceError> {
        let plugins = "SHOW GLOBAL VARIABLES LIKE 'rpl_semi_sync_source_enabled'";
        Ok(Self {
            has_new_plugins: !instance.rows(plugins).await?.is_empty(),
            instance,
            commit_sample: None,
            applier_sample: None,
            row_locks_listed_at: None,
            last_source: None,
            has_binlog_filter: None,
        })
    }

    /// Returns the connection.
    pub fn into_inner(self) -> InstanceConn {
        self.instance
    }

    /// Kills the connection of any earlier failover leader, and takes its place. A leader acts only through
    /// the connection that holds this lock, so a frozen one that resumes can change nothing.
    pub(crate) async fn take_leader_lock(
        &mut self,
        cluster: &str,
        wait_s: u32,
    ) -> Result<(), InstanceError> {
        let taken = self.take_lock("ha", cluster, wait_s).await;
        // The holder may be in a STOP REPLICA that began just before the disk was full.
        if let Err(InstanceError::Unexpected(_)) = taken
            && let Err(error) = self.kill_receiver_without_space().await
        {
            tracing::debug!(%error, "cannot kill a receiver that waits for disk space");
        }
        taken
    }

    /// Translates the words `source` and `replica` in a variable's name for this server.
    fn in_dialect(&self, text: &str) -> String {
        if self.mariadb || (text.starts_with("rpl_semi") && !self.has_new_plugins) {
            text.replace("source_", "master_")
                .replace("replica", "slave")
        } else {
            text.to_string()
        }
    }

    /// Sets global variables, given with the words `source` and `replica`.
    async fn set_globals(&mut self, assignments: &[&str]) -> Result<(), InstanceError> {
        let translated = assignments
            .iter()
            .map(|text| format!("GLOBAL {}", self.in_dialect(text)));
        let sql = format!("SET {}", Vec::from_iter(translated).join(", "));
        self.run(&sql).await
    }
}
