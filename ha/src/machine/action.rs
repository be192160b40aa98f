//! The steps that the failover state machine asks its driver to take.

use super::InstanceTask;
use catalog::InstanceId;
use catalog::replication::LeaderStep;
use shard::TermMarker;
use std::time::Duration;

/// The next step for one shard.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NextStep {
    /// Nothing is to be done.
    Idle,
    /// Something is pending: probe again soon.
    Wait,
    /// Run these actions. Those on one instance run in order, until one fails.
    Run(Vec<InstanceTask>),
    /// Commit a step to the catalog, with this audit record (none if empty).
    Record(LeaderStep, String),
    /// Wait until the sessions that were admitted to the primary before this phase have left it.
    Drain {
        /// Maximum wait.
        limit: Duration,
        /// The step to commit afterwards.
        then: LeaderStep,
        /// True if the switchover is given up when sessions remain.
        is_required: bool,
    },
}

/// A change to one server. Each is safe to repeat.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ServerAction {
    /// Stop replicating and drop all replication accounts, so that no replica is connected.
    PrepareForPromotion,
    /// Configure semi-sync, set the primary's marker, and accept writes.
    Activate {
        /// The shard's term.
        term: u16,
        /// True if commits must wait for a replica.
        requires_ack: bool,
    },
    /// Replace the marker, kill all sessions, and only then stop requiring acknowledgements and become
    /// read-only: a commit that is released must find its client gone.
    Demote(TermMarker),
    /// Become read-only and stop requiring acknowledgements, without killing sessions.
    Protect,
    /// Make commits wait for a replica, or stop doing so.
    RequireAck(bool),
    /// On the primary: drop the account of this replica and end its connection.
    Disconnect(InstanceId),
    /// Clear the marker, get a new account on the primary, and replicate from it. Discards the relay log.
    Attach {
        /// True if the replica acknowledges commits.
        acknowledge: bool,
    },
    /// Stop replicating, and forget the source.
    Detach,
    /// Apply the receiver's settings and restart it; start the applier if it is stopped.
    StartReplication {
        /// True if the replica acknowledges commits.
        acknowledge: bool,
    },
    /// Start the applier alone. MariaDB keeps the relay log only if the receiver has not stopped.
    StartApplier,
    /// On MySQL: start the applier alone and single-threaded, until it stops again.
    StartSerialApplier,
    /// Stop receiving and acknowledging. The applier continues.
    StopReceiver,
    /// Like `StopReceiver`, and do not acknowledge if the receiver is started again.
    Mute,
    /// On a primary whose binlog was reset: forget the position that it had reached as a replica. MariaDB
    /// would count that as applied, and copies of the server would start from there.
    ForgetReplicaPosition,
    /// Set the term marker.
    Mark(TermMarker),
}

impl ServerAction {
    /// Describes the action as a repair of an instance; `None` if it is only bookkeeping.
    pub fn audit_text(self) -> Option<&'static str> {
        Some(match self {
            Self::Activate { .. } => "configured it as a writable primary",
            Self::Demote(_) => "killed its sessions and made it read-only",
            Self::Protect => "made it read-only",
            Self::RequireAck(true) => "turned semi-sync on",
            Self::RequireAck(false) => "turned semi-sync off",
            Self::Attach { .. } => "made it replicate from the primary",
            Self::Detach | Self::Mute => "stopped its replication",
            Self::StartReplication { acknowledge: true } => {
                "started its replication, with semi-sync"
            }
            Self::StartReplication { .. } => "started its replication, without semi-sync",
            Self::StartApplier | Self::StartSerialApplier => "started its applier",
            Self::PrepareForPromotion
            | Self::Disconnect(_)
            | Self::StopReceiver
            | Self::ForgetReplicaPosition
            | Self::Mark(_) => {
                return None;
            }
        })
    }
}
