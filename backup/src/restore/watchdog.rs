//! Notices a server that has stopped accepting writes during a restore.
//!
//! A server with a full disk returns no error: it waits for space. The restore's own statements cannot have a
//! timeout, since a replayed ALTER TABLE may take hours, so a second connection probes the binlog.

use super::target::{RestoreTarget, connect};
use crate::error::{BackupError, failed};
use crate::progress::TransferProgress;
use futures_util::future::try_join_all;
use instance::InstanceLogin;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// Changes nothing, but is written to the binlog.
const PROBE: &str = "DROP DATABASE IF EXISTS shardwright_restore_probe";
const PROBE_INTERVAL: Duration = Duration::from_secs(3);
/// How long a probe may take before the user is warned.
const WARNING_DELAY: Duration = Duration::from_secs(7);
/// How long the user then has to free space.
const STALL_MINUTES_MAX: u64 = 15;

struct WatchedServer {
    label: String,
    login: InstanceLogin,
    address: (String, u16),
}

/// Watches the servers of a restore.
pub(super) struct Watchdog<'p> {
    servers: Vec<WatchedServer>,
    progress: &'p TransferProgress,
}

impl<'p> Watchdog<'p> {
    pub(super) fn new(targets: &[RestoreTarget], progress: &'p TransferProgress) -> Self {
        let servers = targets.iter().map(|target| WatchedServer {
            label: target.label.clone(),
            login: target.login.clone(),
            address: target.address.clone(),
        });
        Self {
            servers: servers.collect(),
            progress,
        }
    }

    /// Runs `work`, and abandons it if a server stays stalled.
    pub(super) async fn guard<T>(
        &self,
        work: impl Future<Output = Result<T, BackupError>>,
    ) -> Result<T, BackupError> {
        let watching = try_join_all(
            self.servers
                .iter()
                .map(|server| server.watch(self.progress)),
        );
        tokio::select! {
            result = work => result,
            Err(stalled) = watching => Err(stalled),
        }
    }
}

impl WatchedServer {
    /// Returns only with an error.
    async fn watch(&self, progress: &TransferProgress) -> Result<(), BackupError> {
        let label = &self.label;
        loop {
            sleep(PROBE_INTERVAL).await;
            let mut written = std::pin::pin!(async {
                while self.probe().await.is_err() {
                    sleep(PROBE_INTERVAL).await;
                }
            });
            if timeout(WARNING_DELAY, &mut written).await.is_ok() {
                continue;
            }
            progress.warn(format!(
                "{label} is not accepting writes: check whether its disk is full. The restore waits for up \
                 to {STALL_MINUTES_MAX} minutes"
            ));
            if timeout(Duration::from_secs(60 * STALL_MINUTES_MAX), written)
                .await
                .is_err()
            {
                return Err(failed(format!(
                    "{label} has accepted no write for {STALL_MINUTES_MAX} minutes: check its free disk \
                     space and its error log, and repeat the restore"
                )));
            }
            progress.warn(format!("{label} is accepting writes again"));
        }
    }

    async fn probe(&self) -> Result<(), BackupError> {
        let mut conn = connect(&self.login, &self.address.0, self.address.1).await?;
        conn.run(PROBE).await?;
        Ok(conn.conn.disconnect().await?)
    }
}
