//! Decides which replicas are rebuilt without an operator. None loses a transaction that exists nowhere else.

use super::{FailoverMachine, NextStep, ServerAction};
use crate::diagnosis::is_due_for_rebuild;
use crate::observation::{ReceiverState, ReplicaSet, ServerStatus};
use catalog::replication::LeaderStep;
use catalog::{Instance, InstanceId, InstanceState};
use shard::{GtidSet, HeartbeatState};
use std::collections::BTreeSet;

/// How often damaged replication files are reset before the replica is rebuilt.
const RESETS_MAX: u32 = 6;

impl FailoverMachine {
    /// Returns a replica whose errant transactions the driver must save before it can be rebuilt.
    pub fn next_to_save<'a>(&self, set: &ReplicaSet<'a>) -> Option<&'a Instance> {
        let mut replicas = set.reachable_replicas();
        let found = replicas.find(|(replica, status)| {
            is_due_for_rebuild(set, replica) && !self.is_saved(replica, status)
        });
        found.map(|(replica, _)| replica)
    }

    /// Records that the errant transactions of a replica were saved and read back, up to `position`.
    pub fn record_saved(&mut self, replica: InstanceId, position: GtidSet) {
        self.saved.insert(replica, position);
    }

    fn is_saved(&self, replica: &Instance, status: &ServerStatus) -> bool {
        self.saved.get(&replica.id) == Some(&status.executed)
    }

    /// Notes the replicas that cannot start replicating from their files, as after a power failure, or from
    /// their position.
    pub(super) fn follow_damage(&mut self, set: &ReplicaSet<'_>) {
        for (replica, status) in set.reachable_replicas() {
            let mut has_failed_to_start = false;
            for acknowledge in [false, true] {
                let start = (replica.id, ServerAction::StartReplication { acknowledge });
                has_failed_to_start |= self.attempts.remove(&start) == Some(false);
            }
            let is_stopped = status.source.as_ref().is_some_and(|s| !s.is_applying);
            let replicates = |status: &ServerStatus| status.replicates_from(set.shard.primary());
            if !replica.is_active() {
                let was_damaged = self.resets.remove(&replica.id).is_some();
                self.rebuilt.extend(was_damaged.then_some(replica.id));
            } else if replicates(status) && set.earlier(replica).is_some_and(replicates) {
                self.resets.remove(&replica.id);
                self.rebuilt.remove(&replica.id);
            } else if status.needs_purged_binlog(set.shard.primary())
                || set.has_lost_own_commits(replica)
                || (is_stopped && (has_failed_to_start || status.cannot_read_relay_log()))
            {
                self.resets.entry(replica.id).or_default();
            }
        }
    }

    /// Notes the replicas whose rebuild has yet to help.
    pub(super) fn follow_rebuilds(&mut self, set: &ReplicaSet<'_>) {
        for (replica, status) in set.reachable_replicas() {
            let has_new_cause = set.was_binlog_reset()
                || status.is_binlog_closed
                || !status.lossy_settings.is_empty();
            if replica.provisioning_lease().is_some() {
                self.unproven.insert(replica.id);
            } else if has_new_cause || set.heartbeat_on(replica) == Some(HeartbeatState::Applied) {
                self.unproven.remove(&replica.id);
            }
        }
    }

    /// Before a lossless promotion: returns the step that allows rebuilding what the old primary leaves.
    pub(super) fn note_failed_primary(&self, set: &ReplicaSet<'_>) -> Option<NextStep> {
        let mut failed = set.shard.replication.failed_primaries.clone();
        let is_new = failed.insert(set.primary_history()?.identity.clone());
        let step = NextStep::Record(LeaderStep::SetFailedPrimaries(failed), String::new());
        (is_new && set.now() >= self.refused_until).then_some(step)
    }

    /// Returns the step that starts a rebuild, or that forgets the failed primaries once none is needed.
    pub(super) fn next_rebuild_step(&self, set: &ReplicaSet<'_>) -> Option<NextStep> {
        let shard = set.shard;
        let has_rejoined = |replica: &Instance| {
            let is_receiving = |status: &ServerStatus| status.receiver() == ReceiverState::Running;
            replica.is_active()
                && set.is_attached(replica)
                && set.status(replica).is_some_and(is_receiving)
                && set.errant(replica).is_some_and(|errant| errant.is_empty())
        };
        if !shard.replication.failed_primaries.is_empty()
            && shard.replicas().iter().all(has_rejoined)
        {
            let step = LeaderStep::SetFailedPrimaries(BTreeSet::new());
            return Some(NextStep::Record(step, String::new()));
        }
        set.reachable_replicas().find_map(|(replica, status)| {
            let reason = self.reason_to_rebuild(set, replica, status)?;
            let why = format!("started rebuilding instance {}: {reason}", replica.name);
            Some(NextStep::Record(
                LeaderStep::Rebuild(replica.name.clone()),
                why,
            ))
        })
    }

    fn reason_to_rebuild(
        &self,
        set: &ReplicaSet<'_>,
        replica: &Instance,
        status: &ServerStatus,
    ) -> Option<&'static str> {
        if !set.policy.rebuilds || replica.acknowledges || !status.is_protected {
            return None;
        }
        if let InstanceState::Quarantined { .. } = replica.state {
            let is_ready = is_due_for_rebuild(set, replica) && self.is_saved(replica, status);
            return is_ready
                .then_some("its errant transactions are saved in shardwright_sys.errant_binlog");
        }
        if let InstanceState::Diverged {
            may_hold_only_copy, ..
        } = replica.state
        {
            let is_repaired = status.lossy_settings.is_empty() && !status.is_binlog_closed;
            // An incomplete copy is better than none, so they are replaced one by one.
            let is_next = set
                .shard
                .replicas()
                .iter()
                .all(|other| other.provisioning_lease().is_none());
            let is_due = is_repaired
                && is_next
                && !may_hold_only_copy
                // Only an operator can tell which of the two servers has the right rows.
                && replica.verification.difference.is_none()
                && !self.unproven.contains(&replica.id);
            return is_due.then_some("its data has diverged from the primary's");
        }
        let resets = *self.resets.get(&replica.id)?;
        // What one rebuild has not cured, another will not.
        if self.rebuilt.contains(&replica.id) || !set.errant(replica)?.is_empty() {
            return None;
        }
        if status.needs_purged_binlog(set.shard.primary()) {
            return Some("the primary no longer has the binlog that it needs");
        }
        if set.has_lost_own_commits(replica) {
            return Some("it has lost commits of its own, which replication would skip");
        }
        (resets >= RESETS_MAX).then_some("resetting its replication did not help")
    }
}
