//! What heartbeats show: whether a shard takes commits, and whether these reach its replicas.

use super::ReplicaSet;
use catalog::{Instance, InstanceId};
use peers::call::CommitOutage;
use shard::HeartbeatState;
use std::collections::BTreeMap;
use std::time::Duration;

/// Heartbeats of this proxy that have not committed, or could not log in, for whatever cause.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CommitInterruption {
    /// The time since the first of them began.
    pub duration: Duration,
    /// What has happened to the latest.
    pub why: String,
    /// True if the latest has failed, and was not only delayed.
    pub has_failed: bool,
}

/// The state of a proxy's heartbeats on one shard. It is the default while the proxy sends none.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct HeartbeatReport {
    /// The term of the primary.
    pub term: u16,
    /// Set if the latest heartbeat has not committed.
    pub interruption: Option<CommitInterruption>,
    /// Set if the heartbeats of all proxies fail: what their outages have in common.
    pub outage: Option<CommitOutage>,
    /// The shard's replication version. `replicas` is about heartbeats that began under it.
    pub version: u64,
    /// The replicas on which this proxy could look for a heartbeat.
    pub replicas: BTreeMap<InstanceId, HeartbeatState>,
}

impl HeartbeatReport {
    /// Returns the outage if it has lasted for `limit`, and another primary may end it.
    pub(super) fn outage_of(&self, limit: Duration) -> Option<&CommitOutage> {
        let outage = self.outage.as_ref();
        outage.filter(|outage| outage.duration >= limit && !outage.reached.is_empty())
    }
}

impl<'a> ReplicaSet<'a> {
    /// Returns true if no proxy has been able to commit for `failover_after_ms`, while all reach a replica.
    pub fn has_commit_outage(&self) -> bool {
        self.seen
            .heartbeats
            .outage_of(self.policy.failed_after)
            .is_some()
    }

    /// Returns true if, during such an outage, some proxy cannot use this instance either.
    pub(crate) fn shares_commit_outage(&self, instance: &Instance) -> bool {
        let outage = self.seen.heartbeats.outage_of(self.policy.failed_after);
        outage.is_some_and(|outage| !outage.reached.contains(&instance.id))
    }

    /// Returns this proxy's heartbeats that have not committed.
    pub(crate) fn commit_interruption(&self) -> Option<&'a CommitInterruption> {
        self.seen.heartbeats.interruption.as_ref()
    }

    /// Returns what a replica has of the heartbeats since the shard last changed in the catalog.
    pub(crate) fn heartbeat_on(&self, replica: &Instance) -> Option<HeartbeatState> {
        let report = &self.seen.heartbeats;
        let state = report.replicas.get(&replica.id).copied();
        state.filter(|_| report.version == self.shard.replication.version)
    }

    /// Returns why a replica's GTIDs cannot be taken for its data, if they cannot.
    pub(crate) fn divergence(&self, replica: &Instance) -> Option<String> {
        let change = self.shard.replication.change;
        // The primary may have been the damaged one, so an operator can insist on this replica.
        if let Some(difference) = &replica.verification.difference
            && !change.is_some_and(|change| change.kind.accepts_data_loss())
        {
            return Some(difference.clone());
        }
        let status = self
            .reported(replica)
            .filter(|_| replica.id != self.shard.primary().id)?;
        // A primary that logs nothing would make every replica look incomplete.
        let has_skipped = self.heartbeat_on(replica) == Some(HeartbeatState::Skipped)
            && self.primary().is_some()
            && status.replicates_from(self.shard.primary());
        // Such a replica still stores what it acknowledges, so it is given up only if commits can go on.
        let is_stuck = self.has_orphaned_branch(replica)
            && self.primary().is_some()
            && !self.policy.waits_for_replica;
        if let Some(name) = status
            .lossy_settings
            .first()
            .filter(|_| status.source.is_some())
        {
            Some(format!("it has replicated with {name}"))
        } else if status.is_binlog_closed {
            Some("its binlog has a gap".to_string())
        } else if is_stuck {
            Some("its applier waits for an XA branch that the primary has ended".to_string())
        } else {
            has_skipped.then(|| "it lacks a row that its GTIDs include".to_string())
        }
    }

    /// Returns true if an instance may become the primary, as far as its data is concerned.
    pub(crate) fn is_trusted(&self, instance: &Instance) -> bool {
        instance.is_active() && self.divergence(instance).is_none()
    }
}
