//! Kills the sessions that keep commits or an applier waiting. It changes no role, so the state machine does
//! not know of it.

use super::{ACTION_TIMEOUT, ShardMonitor};
use crate::monitor::link::within;
use crate::observation::ReplicaSet;
use crate::server::ReplicationConn;
use catalog::{Instance, InstanceId, Shard};
use instance::InstanceError;
use shard::GtidSet;

/// What the probes suggest is stalled. The servers' process lists decide.
pub(super) struct Stalls {
    /// What a confirmed replica has received, if commits wait.
    received: Option<GtidSet>,
    appliers: Vec<InstanceId>,
}

impl Stalls {
    pub(super) fn of(set: &ReplicaSet<'_>) -> Self {
        Self {
            received: set.received_despite_stall(),
            appliers: set.stalled_appliers().iter().map(|r| r.id).collect(),
        }
    }
}

impl ShardMonitor {
    pub(super) async fn end_stalls(&mut self, shard: &Shard, stalls: Stalls) {
        if let Some(received) = &stalls.received {
            let what = "killed a session whose commit a replica had received but not acknowledged";
            let release = async |server: &mut ReplicationConn| {
                server.release_received_commits(received).await
            };
            self.kill_on(shard.primary(), what, release).await;
        }
        let change = shard.replication.change.map(|change| change.kind);
        for replica in stalls.appliers.iter().filter_map(|id| shard.instance(*id)) {
            let what = "killed the sessions that blocked its replication";
            let unblock = async |server: &mut ReplicationConn| server.unblock_applier(change).await;
            self.kill_on(replica, what, unblock).await;
        }
    }

    /// Runs `kill`, and records `what` if it returns true.
    async fn kill_on(
        &mut self,
        instance: &Instance,
        what: &str,
        kill: impl AsyncFnOnce(&mut ReplicationConn) -> Result<bool, InstanceError>,
    ) {
        let Some(link) = self.links.get_mut(&instance.id) else {
            return;
        };
        let Some(server) = link.locked_server() else {
            return;
        };
        match within(ACTION_TIMEOUT, kill(server)).await {
            Ok(false) => {}
            Ok(true) => {
                tracing::warn!(instance = instance.name, "{what}");
                self.audit(&instance.name, what);
            }
            Err(error) => {
                tracing::warn!(instance = instance.name, %error, "cannot end a stall");
                link.close();
            }
        }
    }
}
