//! Self-healing under a working primary: rejoins, quarantines, restarts and removes replicas.

use super::{FailoverMachine, InstanceTask, ServerAction};
use crate::observation::{ReceiverState, ReplicaSet, ServerStatus};
use catalog::replication::LeaderStep;
use catalog::{Instance, InstanceId, InstanceState};
use shard::TermMarker;
use std::collections::BTreeSet;

/// Maximum length of the errant GTIDs in the catalog, in characters.
const ERRANT_CHARS_MAX: usize = 200;

fn was_primary(status: &ServerStatus) -> bool {
    matches!(
        status.marker,
        TermMarker::Primary(_) | TermMarker::Demoted(_)
    )
}

/// Returns true if no client can add transactions to the server.
fn is_fenced(status: &ServerStatus) -> bool {
    status.is_protected && !status.requires_ack && !was_primary(status)
}

/// Returns true if a replica may still get errant transactions from a former primary. Once it is attached,
/// they would look like commits of this term, and block a failover.
fn may_still_diverge(set: &ReplicaSet<'_>, status: &ServerStatus) -> bool {
    let has_other_source =
        status.source.is_some() && status.source_if(set.shard.primary()).is_none();
    let is_covered = set
        .primary()
        .is_some_and(|p| p.executed.contains(&status.received));
    has_other_source && (status.receiver() != ReceiverState::Stopped || !is_covered)
}

impl FailoverMachine {
    /// Returns the next change to a replica's state, with its audit record.
    pub(super) fn next_membership(&self, set: &ReplicaSet<'_>) -> Option<(LeaderStep, String)> {
        set.shard.replicas().iter().find_map(|replica| {
            let id = replica.id;
            let name = &replica.name;
            let is_final = set.earlier(replica).is_some_and(is_fenced);
            let errant = set.errant(replica).filter(|_| is_final);
            match (&replica.state, errant) {
                (InstanceState::Active, Some(errant)) if !errant.is_empty() => {
                    let errant: String =
                        errant.to_string().chars().take(ERRANT_CHARS_MAX).collect();
                    let why = format!(
                        "quarantined instance {name}: it has errant transactions ({errant})"
                    );
                    Some((LeaderStep::Quarantine(id, errant), why))
                }
                (InstanceState::Quarantined { .. }, Some(errant)) if errant.is_empty() => {
                    let why = format!("instance {name} no longer has errant transactions");
                    Some((LeaderStep::Release(id), why))
                }
                (InstanceState::Leaving, _) if self.has_left(set, replica) => {
                    Some((LeaderStep::Remove(id), format!("removed instance {name}")))
                }
                _ => None,
            }
        })
    }

    fn has_left(&self, set: &ReplicaSet<'_>, replica: &Instance) -> bool {
        // Nothing would turn semi-sync off once the last replica is gone.
        let is_needed =
            set.shard.replicas().len() == 1 && set.primary().is_none_or(|p| p.requires_ack);
        let is_detached = set.status(replica).is_none_or(|s| s.source.is_none());
        !replica.acknowledges
            && !is_needed
            && is_detached
            && self.disconnected.contains(&replica.id)
    }

    /// Returns the actions that bring each replica into the state that the catalog describes.
    pub(super) fn repairs(
        &self,
        set: &ReplicaSet<'_>,
        wanted: &BTreeSet<InstanceId>,
    ) -> Vec<InstanceTask> {
        let mut tasks = Vec::new();
        let mut replicas = set.reachable_replicas();
        let is_relieved =
            replicas.any(|(r, status)| wanted.contains(&r.id) && status.is_acknowledging);
        for (replica, status) in set.reachable_replicas() {
            // A member that is no longer wanted goes on acknowledging until another one does.
            let acknowledge =
                replica.acknowledges && (wanted.contains(&replica.id) || !is_relieved);
            let actions = match replica.state {
                // Its provisioning job has the server.
                InstanceState::Provisioning { .. } if !status.may_acknowledge || acknowledge => {
                    Vec::new()
                }
                InstanceState::Provisioning { .. } => vec![ServerAction::Mute],
                _ if was_primary(status) => vec![ServerAction::Demote(TermMarker::None)],
                _ if !is_fenced(status) => vec![ServerAction::Protect],
                InstanceState::Active => {
                    self.replication_repairs(set, replica, status, acknowledge)
                }
                _ if acknowledge => Vec::new(),
                InstanceState::Leaving if status.source.is_some() => vec![ServerAction::Detach],
                _ if status.may_acknowledge || status.receiver() != ReceiverState::Stopped => {
                    vec![ServerAction::Mute]
                }
                _ => Vec::new(),
            };
            tasks.extend(actions.into_iter().map(|action| (replica.id, action)));
            let is_leaving = replica.state == InstanceState::Leaving && !replica.acknowledges;
            if is_leaving && !self.disconnected.contains(&replica.id) && !set.is_starved() {
                tasks.push((set.shard.primary().id, ServerAction::Disconnect(replica.id)));
            }
        }
        tasks
    }

    fn replication_repairs(
        &self,
        set: &ReplicaSet<'_>,
        replica: &Instance,
        status: &ServerStatus,
        acknowledge: bool,
    ) -> Vec<ServerAction> {
        // A restart would clear the error for which the replica is about to be quarantined.
        if status.has_hidden_errant(set.shard.primary()) {
            return Vec::new();
        }
        // Only a rebuild brings them back.
        if set.has_lost_own_commits(replica) {
            return Vec::new();
        }
        let start = ServerAction::StartReplication { acknowledge };
        let is_stopped = status.source.as_ref().is_some_and(|s| !s.is_applying);
        let is_damaged = is_stopped && self.resets.contains_key(&replica.id);
        if is_damaged || !set.is_attached(replica) || self.disconnected.contains(&replica.id) {
            let is_final = set.earlier(replica).is_some_and(is_fenced);
            let is_clean = is_final && set.errant(replica).is_some_and(|errant| errant.is_empty());
            if is_clean && !replica.acknowledges && may_still_diverge(set, status) {
                return vec![ServerAction::Mark(TermMarker::None), ServerAction::Detach];
            }
            return Vec::from_iter(is_clean.then_some(ServerAction::Attach { acknowledge }));
        }
        let is_right = match status.receiver() {
            ReceiverState::Running if acknowledge => status.is_acknowledging,
            ReceiverState::Running | ReceiverState::Connecting => {
                status.may_acknowledge == acknowledge
            }
            ReceiverState::Stopped => false,
        };
        let is_tuned = status.net_timeout_s == set.policy.net_timeout_s();
        let keeps_receiver = is_right && is_tuned;
        if !is_stopped {
            return Vec::from_iter((!keeps_receiver).then_some(start));
        }
        // Commits are stranded while a receiver reconnects, and an account change then keeps it out for good.
        let start = if keeps_receiver && status.receiver() == ReceiverState::Running {
            ServerAction::StartApplier
        } else {
            start
        };
        // The restart may discard the relay log.
        vec![ServerAction::Mark(TermMarker::None), start]
    }
}
