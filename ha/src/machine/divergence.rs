//! Records which instances have other data than their GTIDs say. The cause can vanish with a restart, so
//! only the catalog remembers it.

use super::{FailoverMachine, NextStep, ServerAction};
use crate::observation::ReplicaSet;
use catalog::replication::LeaderStep;
use shard::TermMarker;

impl FailoverMachine {
    /// Returns the step that records a new finding. It precedes all others, also during a failover.
    pub(super) fn next_divergence(&self, set: &ReplicaSet<'_>) -> Option<NextStep> {
        let shard = set.shard;
        if !shard.replication.is_marked || set.now() < self.divergence_refused_until {
            return None;
        }
        let primary = &shard.primary().name;
        if set.has_unrecorded_gap() {
            let why = format!(
                "{primary} has a closed or filtered binlog, so its commits are no longer acknowledged"
            );
            return Some(NextStep::Record(LeaderStep::BinlogGap, why));
        }
        let is_serving = set
            .primary()
            .is_some_and(|status| status.marker == TermMarker::Primary(shard.term));
        let forget = (shard.primary().id, ServerAction::ForgetReplicaPosition);
        if is_serving && set.was_binlog_reset() && self.is_first_attempt(forget) {
            return Some(NextStep::Run(vec![forget]));
        }
        if set.was_binlog_reset() || (is_serving && shard.replication.has_binlog_gap) {
            let why = format!(
                "the binlog of {primary} was reset, so its replicas must be rebuilt from it"
            );
            return Some(NextStep::Record(LeaderStep::NewBinlogGeneration, why));
        }
        let mut active = shard
            .replicas()
            .iter()
            .filter(|replica| replica.is_active());
        let can_spare_one = shard
            .replicas()
            .iter()
            .any(|other| set.is_trusted(other) && set.is_attached(other) && !set.has_failed(other));
        active.find_map(|replica| {
            // Rows that differ do not keep a replica from storing what it acknowledges.
            if replica.verification.difference.is_some() && !can_spare_one {
                return None;
            }
            // A replica of an earlier primary may have commits that this one lacks. A quarantine keeps those.
            set.reported(replica)?.source_if(shard.primary())?;
            let is_clean = set.errant(replica).is_none_or(|errant| errant.is_empty());
            let cause = set.divergence(replica).filter(|_| is_clean)?;
            let why = format!("instance {} has diverged: {cause}", replica.name);
            Some(NextStep::Record(
                LeaderStep::Diverge(replica.id, cause),
                why,
            ))
        })
    }
}
