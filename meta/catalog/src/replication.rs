//! The replica set of a shard: its members, which of them acknowledge commits, and changes of its primary.
//!
//! Operators request changes with an [`InstanceCommand`]. One proxy, the failover leader, carries them out on
//! the servers and records its progress with [`LeaderStep`]s, so that any other proxy can take over.

mod instance_command;
mod leader_step;
mod provisioning;
mod verification;

pub use instance_command::InstanceCommand;
pub use leader_step::{LeaderCommand, LeaderStep};
pub use provisioning::{CopyProgress, ProvisioningJob};
pub use verification::{
    ReplicaVerification, VerificationCommand, VerificationJob, VerificationOutcome,
};

use crate::shard::{Instance, InstanceId, Shard};
use crate::{Catalog, Rejected, ShardId, TableName};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Who replaces a shard's failed primary.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum FailoverMode {
    /// The cluster manages replication and fails over by itself.
    #[default]
    Auto,
    /// The cluster manages replication, and an operator starts a failover.
    Manual,
    /// Another system manages replication and failover. The cluster only monitors the instances.
    External,
}

impl FailoverMode {
    /// Returns the name that users see.
    pub fn name(self) -> &'static str {
        match self {
            FailoverMode::Auto => "auto",
            FailoverMode::Manual => "manual",
            FailoverMode::External => "external",
        }
    }
}

/// Why a shard's primary is being replaced.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum PrimaryChangeKind {
    /// An operator replaces a working primary.
    Switchover {
        /// Roll back the transactions that do not finish in time, instead of giving up.
        force: bool,
    },
    /// An operator replaces a failed primary.
    Failover {
        /// Promote a replica even if it may lack acknowledged commits.
        accept_data_loss: bool,
    },
    /// The failover leader found the primary failed or restarted.
    Automatic {
        /// When, in Unix milliseconds by the leader's clock.
        at_ms: u64,
    },
}

impl PrimaryChangeKind {
    /// Returns true if the new primary may lack acknowledged commits.
    pub fn accepts_data_loss(self) -> bool {
        matches!(self, Self::Failover { accept_data_loss } if accept_data_loss)
    }

    /// Returns the name that users see.
    pub fn name(self) -> &'static str {
        match self {
            PrimaryChangeKind::Switchover { .. } => "switchover",
            PrimaryChangeKind::Failover { .. } => "failover",
            PrimaryChangeKind::Automatic { .. } => "automatic failover",
        }
    }
}

/// The phases of a switchover, in order. A failover starts at `Fencing`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum PrimaryChangePhase {
    /// The candidate catches up, while statements run as usual.
    Preparing,
    /// New transactions wait. Those that are open on other shards may still use this one.
    Draining,
    /// Only transactions that are already open on this shard continue.
    Blocking,
    /// The old primary is made unable to commit, and the candidate applies all that it has committed.
    Fencing,
    /// The catalog names the new primary, which is being configured.
    Promoting,
}

impl PrimaryChangePhase {
    /// Returns the name that users see.
    pub fn name(self) -> &'static str {
        match self {
            PrimaryChangePhase::Preparing => "preparing",
            PrimaryChangePhase::Draining | PrimaryChangePhase::Blocking => "draining",
            PrimaryChangePhase::Fencing => "fencing",
            PrimaryChangePhase::Promoting => "promoting",
        }
    }
}

/// A failover or switchover in progress.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct PrimaryChange {
    /// The catalog epoch at which it began, which identifies it.
    pub epoch: u64,
    /// Why the primary is replaced.
    pub kind: PrimaryChangeKind,
    /// The instance to promote; `None` leaves the choice to the failover leader.
    pub to: Option<InstanceId>,
    /// The current phase.
    pub phase: PrimaryChangePhase,
}

/// How a failover or switchover ended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PrimaryChangeOutcome {
    /// See [`PrimaryChange::epoch`].
    pub epoch: u64,
    /// Why it was given up; `None` if it succeeded.
    pub error: Option<String>,
}

/// Returns a pseudo-table name by which the epoch barrier finds the sessions that use a shard's primary.
pub fn primary_in_use(shard: ShardId) -> TableName {
    TableName::new("", format!("sessions on shard {}", shard.0))
}

fn invalid<T>(why: impl Into<String>) -> Result<T, Rejected> {
    Err(Rejected::Invalid(why.into()))
}

impl Shard {
    /// Returns true if the cluster configures the replication of this shard.
    pub fn is_managed(&self) -> bool {
        !self.replicas().is_empty() && self.replication.failover != FailoverMode::External
    }

    /// Describes the failover or switchover in progress, such as `switchover: draining`.
    pub fn change_in_progress(&self) -> Option<String> {
        let change = self.replication.change?;
        Some(format!("{}: {}", change.kind.name(), change.phase.name()))
    }

    fn instance_mut(&mut self, id: InstanceId) -> Result<&mut Instance, Rejected> {
        let found = self.instances.iter_mut().find(|i| i.id == id);
        found.ok_or_else(|| Rejected::Missing(format!("instance {}", id.0)))
    }

    fn count_divergence(&mut self) {
        self.replication.divergences = self.replication.divergences.wrapping_add(1);
    }

    fn remove_instance(&mut self, id: InstanceId) {
        self.instances.retain(|i| i.id != id);
        self.replication.is_marked &= self.is_managed();
    }

    /// Records that an operator or another system has moved the primary to this address.
    pub(crate) fn repoint(&mut self, host: &str, port: u16) -> Result<(), Rejected> {
        if self.is_managed() && self.primary().address() != (host, port) {
            return invalid(format!(
                "shard {0} has replicas; change its primary with shardctl shard switchover {0}, or failover",
                self.name
            ));
        }
        match self.replicas().iter().find(|r| r.address() == (host, port)) {
            Some(replica) => self.promote(replica.id),
            None => self.move_primary(host, port),
        }
        Ok(())
    }

    /// Makes an instance the primary, in a new term.
    fn promote(&mut self, id: InstanceId) {
        self.instances.sort_by_key(|i| (i.id != id, i.id));
        for instance in &mut self.instances {
            instance.acknowledges = false;
            if instance.id == id {
                instance.verification.forget_data();
            }
            instance.role = if instance.id == id {
                crate::Role::Primary
            } else {
                crate::Role::Replica
            };
        }
        self.term = self.term.wrapping_add(1);
        self.replication.lacks_durability = false;
    }

    fn check_no_change(&self) -> Result<(), Rejected> {
        match self.replication.change {
            None => Ok(()),
            Some(change) => invalid(format!(
                "the {} of shard {} is in progress; wait for it to end (shardctl instance list)",
                change.kind.name(),
                self.name
            )),
        }
    }
}

impl Catalog {
    /// Looks up an instance of an active shard by its name or by `host:port`.
    pub fn instance_named(&self, name: &str) -> Option<(&Shard, &Instance)> {
        let is_named = |i: &&Instance| i.name == name || format!("{}:{}", i.host, i.port) == name;
        let mut shards = self.shards.values();
        shards.find_map(|s| Some((s, s.instances().iter().find(is_named)?)))
    }

    /// Returns true if any shard has a replica.
    pub fn has_replicas(&self) -> bool {
        self.shards.values().any(|s| !s.replicas().is_empty())
    }

    fn shard_mut(&mut self, id: ShardId) -> Result<&mut Shard, Rejected> {
        let found = self.shards.get_mut(&id);
        found.ok_or_else(|| Rejected::Missing(format!("shard {}", id.0)))
    }

    pub(crate) fn evacuate_zone(&mut self, zone: &str, evacuated: bool) -> Result<(), Rejected> {
        if !evacuated {
            let was_evacuated = self.evacuated_zones.remove(zone);
            return if was_evacuated {
                Ok(())
            } else {
                invalid(format!("zone {zone} is not evacuated"))
            };
        }
        let mut instances = self.shards.values().flat_map(Shard::instances);
        if zone.is_empty() || !instances.any(|i| i.zone == zone) {
            return Err(Rejected::Missing(format!("zone {zone}")));
        }
        self.evacuated_zones.insert(zone.to_string());
        for shard in self.shards.values().filter(|s| s.primary().zone == zone) {
            let is_target = |r: &Instance| r.is_active() && !self.evacuated_zones.contains(&r.zone);
            if !shard.replicas().iter().any(is_target) {
                return invalid(format!(
                    "shard {} has no active replica outside zone {zone}; add one with shardctl instance add",
                    shard.name
                ));
            }
        }
        Ok(())
    }
}
