//! What the failover leader records while it manages a shard's replica set.

use super::{
    InstanceCommand, PrimaryChange, PrimaryChangeKind, PrimaryChangeOutcome, PrimaryChangePhase,
    invalid,
};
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
    /// Replaces [`ReplicationState::failed_primaries`](crate::shard::ReplicationState::failed_primaries).
    SetFailedPrimaries(BTreeSet<String>),
    /// The primary commits without flushing its logs.
    LacksDurability,
    /// Starts the job that rebuilds the replica with this name.
    Rebuild(String),
    /// Stops using a replica whose data cannot be trusted, for this reason.
    Diverge(InstanceId, String),
    /// The primary has closed its binlog.
    BinlogGap,
    /// The primary stays although its binlog does not lead to its data, so all replicas have diverged.
    NewBinlogGeneration,
}

impl LeaderStep {
    /// Returns true for a step that nothing may wait for if the catalog refuses it.
    pub fn is_optional(&self) -> bool {
        matches!(
            self,
            Self::SetFailedPrimaries(_) | Self::LacksDurability | Self::Rebuild(_)
        ) || self.is_about_divergence()
    }

    /// Returns true for a step that records data which GTIDs do not describe.
    pub fn is_about_divergence(&self) -> bool {
        matches!(
            self,
            Self::Diverge(..) | Self::BinlogGap | Self::NewBinlogGeneration
        )
    }
}

/// A change that a proxy makes as the failover leader, or to become it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum LeaderCommand {
    /// Changes the leader.
    Replace {
        /// The new leader's incarnation; 0 for none.
        to: u64,
        /// The expected current leader.
        instead_of: u64,
    },
    /// Applies a step, unless the leader or the shard has changed.
    Step {
        /// The leader's incarnation.
        leader: u64,
        /// Shard id.
        shard: ShardId,
        /// The shard's replication version that the step was decided on.
        version: u64,
        /// The step.
        step: LeaderStep,
        /// The audit record; empty for none.
        why: String,
    },
}

impl LeaderCommand {
    /// Describes the command for the audit log.
    pub(crate) fn audit_text(&self) -> Option<String> {
        match self {
            Self::Replace { to: 0, .. } => Some("the failover leader resigned".to_string()),
            Self::Replace { to, .. } => Some(format!("incarnation {to} is the failover leader")),
            Self::Step { why, .. } => Some(why.clone()).filter(|why| !why.is_empty()),
        }
    }
}

impl Catalog {
    pub(crate) fn apply_leader_command(&mut self, command: &LeaderCommand) -> Result<(), Rejected> {
        let epoch = self.epoch;
        match command {
            LeaderCommand::Replace { to, instead_of } if *instead_of == self.failover_leader => {
                self.failover_leader = *to;
                Ok(())
            }
            LeaderCommand::Step {
                leader,
                shard,
                version,
                step,
                ..
            } if *leader == self.failover_leader => {
                let shard = self.shard_mut(*shard)?;
                if shard.replication.version != *version {
                    return invalid(format!(
                        "the instances of shard {} have changed",
                        shard.name
                    ));
                }
                if let LeaderStep::Rebuild(instance) = step {
                    return self.change_instances(&InstanceCommand::Rebuild {
                        instance: instance.clone(),
                        force: false,
                    });
                }
                shard.replication.version += 1;
                shard.apply_leader_step(step, epoch)?;
                if let LeaderStep::Promote { .. } = step
                    && let Some(change) = shard.replication.change
                    && change.kind.accepts_data_loss()
                {
                    let shard = shard.id;
                    self.stop_stream_stored_on(shard);
                }
                Ok(())
            }
            _ => invalid("another proxy has become the failover leader"),
        }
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
                change.phase = *phase;
                change.to = Some(*to);
            }
            LeaderStep::Promote {
                primary,
                acknowledgers,
            } => self.begin_term(*primary, acknowledgers)?,
            LeaderStep::Finish(error) => {
                let epoch = self.change_mut()?.epoch;
                let error = error.clone();
                self.replication.last_outcome = Some(PrimaryChangeOutcome { epoch, error });
                self.replication.change = None;
            }
            LeaderStep::SetFailedPrimaries(servers) => {
                self.replication.failed_primaries.clone_from(servers);
            }
            LeaderStep::LacksDurability => self.replication.lacks_durability = true,
            LeaderStep::Diverge(id, why) => {
                self.instance_mut(*id)?.state = InstanceState::Diverged {
                    why: why.clone(),
                    may_hold_only_copy: false,
                };
                self.count_divergence();
            }
            LeaderStep::BinlogGap => self.replication.has_binlog_gap = true,
            LeaderStep::NewBinlogGeneration => self.begin_binlog_generation(),
            // The catalog applies it, because it allocates a job id.
            LeaderStep::Rebuild(_) => {}
        }
        Ok(())
    }

    fn begin_term(
        &mut self,
        primary: InstanceId,
        acknowledgers: &BTreeSet<InstanceId>,
    ) -> Result<(), Rejected> {
        self.instance_mut(primary)?;
        let previous = self.primary().id;
        let is_replaced = primary != previous;
        let change = self.change_mut()?;
        change.phase = PrimaryChangePhase::Promoting;
        change.to = Some(primary);
        let kind = change.kind;
        if let (PrimaryChangeKind::Automatic { at_ms }, true) = (kind, is_replaced) {
            self.replication.last_failover_ms = at_ms;
        }
        if kind.accepts_data_loss() {
            self.replication.failed_primaries.clear();
            for instance in &mut self.instances {
                if let InstanceState::Diverged {
                    may_hold_only_copy, ..
                } = &mut instance.state
                {
                    *may_hold_only_copy = true;
                }
            }
        }
        self.promote(primary);
        self.set_acknowledgers(acknowledgers);
        debug_assert!(
            self.primary().id == primary && !self.primary().acknowledges,
            "the promoted instance comes first, and no longer acknowledges"
        );
        self.replication.is_marked = true;

        let has_gap = std::mem::take(&mut self.replication.has_binlog_gap);
        if has_gap && is_replaced {
            self.instance_mut(previous)?.state = InstanceState::Diverged {
                why: "it went on committing without a binlog".to_string(),
                may_hold_only_copy: kind.accepts_data_loss(),
            };
        } else if has_gap {
            self.begin_binlog_generation();
        }
        Ok(())
    }

    fn begin_binlog_generation(&mut self) {
        self.count_divergence();
        self.replication.has_binlog_gap = false;
        self.replication.binlog_generation = self.replication.binlog_generation.wrapping_add(1);
        for replica in self.instances.iter_mut().skip(1) {
            replica.acknowledges = false;
            let is_quarantined = matches!(replica.state, InstanceState::Quarantined { .. });
            if replica.is_active() || is_quarantined {
                replica.state = InstanceState::Diverged {
                    why: "the primary's binlog was reset or has a gap".to_string(),
                    may_hold_only_copy: is_quarantined,
                };
            }
        }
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
