//! Follows heartbeats on one replica.

use super::connect;
use crate::server::PROBE_TIMEOUT;
use shard::{Heartbeat, HeartbeatState, Login, ServerConn, ShardError};

#[derive(Default)]
pub(super) struct HeartbeatReader {
    conn: Option<ServerConn>,
    /// A replica that lags never has the latest heartbeat, so one is awaited at a time.
    awaited: Option<Heartbeat>,
    /// What has become of the last heartbeat whose position the replica has reached.
    found: Option<HeartbeatState>,
}

impl HeartbeatReader {
    /// Forgets the heartbeats so far.
    pub(super) fn restart(&mut self) {
        self.awaited = None;
        self.found = None;
    }

    pub(super) async fn disconnect(&mut self) {
        if let Some(conn) = self.conn.take() {
            conn.quit().await;
        }
    }

    /// Returns `None` if the proxy's account cannot read on the replica.
    pub(super) async fn read(
        &mut self,
        login: &Login,
        latest: Option<&Heartbeat>,
    ) -> Option<HeartbeatState> {
        self.awaited = self.awaited.take().or_else(|| latest.cloned());
        let read = tokio::time::timeout(PROBE_TIMEOUT, self.find_awaited(login))
            .await
            .ok()?;
        read.inspect_err(|error| tracing::debug!(%error, "cannot look for a heartbeat"))
            .ok()?;
        Some(self.found.unwrap_or(HeartbeatState::Pending))
    }

    async fn find_awaited(&mut self, login: &Login) -> Result<(), ShardError> {
        let mut conn = match self.conn.take() {
            Some(conn) => conn,
            None => {
                let mut conn = connect(login).await?;
                conn.run("SET autocommit = 1, lock_wait_timeout = 1")
                    .await?;
                // Without the table or the privilege, this would be no better a primary.
                conn.check_readable("shardwright_sys.heartbeat").await?;
                conn
            }
        };
        if let Some(awaited) = &self.awaited {
            let state = conn.find_heartbeat(awaited).await?;
            if state != HeartbeatState::Pending {
                self.awaited = None;
                self.found = Some(state);
            }
        }
        self.conn = Some(conn);
        Ok(())
    }
}
