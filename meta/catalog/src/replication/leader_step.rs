//! What the failover leader records while it manages a shard's replica set.

use super::{PrimaryChange, PrimaryChangeKind, PrimaryChangeOutcome, PrimaryChangePhase, invalid};
use crate::shard::{InstanceId, InstanceState, Shard};
use crate::{Catalog, Rejected, ShardId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// A step of the failover leader on one shard.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum LeaderStep {
    /// The primary has its term marker; proxies verify it from now on.
    Marked,
    /// Replaces the set of replicas that may acknowledge commits.
    SetAcknowledgers(BTreeSet<InstanceId>),
    /// Stops using a replica that has these errant GTIDs.
    Quarantine(InstanceId, String),
    /// Ends the quarantine of a replica that no longer has errant transactions.
    Release(InstanceId),
    /// Completes the removal of a replica.
    Remove(InstanceId),
    /// Begins an automatic failover at this time, in Unix milliseconds.
    BeginFailover(u64),
    /// Moves a switchover to this candidate into its next phase.
    Advance(PrimaryChangePhase, InstanceId),
    /// Starts a new term.
    Promote {
        /// The new primary. After a restart it may be the old one.
        primary: InstanceId,
        /// The replicas that will acknowledge its commits.
        acknowledgers: BTreeSet<InstanceId>,
    },
    /// Ends the failover or switchover, with the reason if it is given up.
    Finish(Option<String>),
}

impl Catalog {
    /// Applies a step that `leader` decided on when the shard was at `version`.
    pub(crate) fn apply_leader_step(
        &mut self,
        leader: u64,
        (shard, version): (ShardId, u64),
        step: &LeaderStep,
    ) -> Result<(), Rejected> {
        if leader != self.failover_leader {
            return invalid("another proxy has become the failover leader");
        }
        let epoch = self.epoch;
        let shard = self.shard_mut(shard)?;
        if shard.replication.version != version {
            return invalid(format!(
                "the instances of shard {} have changed",
                shard.name
            ));
        }
        shard.replication.version += 1;
        shard.apply_leader_step(step, epoch)
    }
}

impl Shard {
    fn apply_leader_step(&mut self, step: &LeaderStep, epoch: u64) -> Result<(), Rejected> {
        match step {
            LeaderStep::Marked => self.replication.is_marked = true,
            LeaderStep::SetAcknowledgers(ids) => self.set_acknowledgers(ids),
            LeaderStep::Quarantine(id, errant) => {
                let errant = errant.clone();
                self.instance_mut(*id)?.state = InstanceState::Quarantined { errant };
            }
            LeaderStep::Release(id) => self.instance_mut(*id)?.state = InstanceState::Active,
            LeaderStep::Remove(id) if *id == self.primary().id => {
                return invalid("a primary cannot be removed");
            }
            LeaderStep::Remove(id) => self.remove_instance(*id),
            LeaderStep::BeginFailover(at_ms) => {
                self.check_no_change()?;
                self.replication.change = Some(PrimaryChange {
                    epoch,
                    kind: PrimaryChangeKind::Automatic { at_ms: *at_ms },
                    to: None,
                    phase: PrimaryChangePhase::Fencing,
                });
            }
            LeaderStep::Advance(phase, to) => {
                let change = self.change_mut()?;
                (change.phase, change.to) = (*phase, Some(*to));
            }
            LeaderStep::Promote {
                primary,
                acknowledgers,
            } => {
                self.instance_mut(*primary)?;
                let is_replaced = *primary != self.primary().id;
                let change = self.change_mut()?;
                (change.phase, change.to) = (PrimaryChangePhase::Promoting, Some(*primary));
                if let (PrimaryChangeKind::Automatic { at_ms }, true) = (change.kind, is_replaced) {
                    self.replication.last_failover_ms = at_ms;
                }
                self.promote(*primary);
                self.set_acknowledgers(acknowledgers);
                self.replication.is_marked = true;
            }
            LeaderStep::Finish(error) => {
                let (epoch, error) = (self.change_mut()?.epoch, error.clone());
                self.replication.last_outcome = Some(PrimaryChangeOutcome { epoch, error });
                self.replication.change = None;
            }
        }
        Ok(())
    }

    fn change_mut(&mut self) -> Result<&mut PrimaryChange, Rejected> {
        let missing = Rejected::Missing(format!("a failover of shard {}", self.name));
        self.replication.change.as_mut().ok_or(missing)
    }

    fn set_acknowledgers(&mut self, ids: &BTreeSet<InstanceId>) {
        for replica in self.instances.iter_mut().skip(1) {
            replica.acknowledges = ids.contains(&replica.id);
        }
    }
}
