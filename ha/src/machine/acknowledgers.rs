//! Maintains the set of replicas that acknowledge commits, under a working primary.
//!
//! The invariant: if the set is not empty and all its members are confirmed, every acknowledged commit is on
//! one of them. So a replica joins the set before it acknowledges, is confirmed once it has caught up with no
//! outsider acknowledging, and leaves after it was silenced and another member has caught up. While the
//! members already hold every commit, a newcomer is confirmed before it joins, so that a failover stays
//! possible throughout.

use super::{FailoverMachine, InstanceTask, ServerAction};
use crate::observation::{ReplicaSet, ServerStatus, StrandedCommits};
use catalog::replication::LeaderStep;
use catalog::{Instance, InstanceId, InstanceState};
use shard::TermMarker;
use std::collections::BTreeSet;
use std::time::Duration;

/// A heartbeat that has only lost its connection is repeated sooner.
const DELAY_MIN: Duration = Duration::from_millis(400);

type Members = BTreeSet<InstanceId>;

fn current(set: &ReplicaSet<'_>) -> Members {
    set.shard.acknowledgers().map(|r| r.id).collect()
}

/// Returns true if every acknowledged commit is known to be on a member.
fn is_protected(set: &ReplicaSet<'_>) -> bool {
    let mut members = set.shard.acknowledgers().peekable();
    set.primary().is_some_and(|p| p.requires_ack)
        && !set.has_unknown_acknowledger()
        && members.peek().is_some()
        && members.all(|r| set.is_confirmed(r))
}

/// Returns true if commits would resume without semi-sync. A primary that shuts out clients and replicas
/// alike needs a failover instead, and so its acknowledgers.
fn lacks_only_acknowledgements(set: &ReplicaSet<'_>) -> bool {
    let has_waiters = match set.primary().map(|p| (p.stranded, p.ack_clients)) {
        // Without SUPER, turning semi-sync off waits for an account change too.
        Some((StrandedCommits::OfAccounts | StrandedCommits::BlockingLogins, _)) => return false,
        Some((StrandedCommits::OfClients, _) | (_, 1..)) => true,
        _ => false,
    };
    let is_delayed = set
        .commit_interruption()
        .is_some_and(|found| !found.has_failed && found.duration >= DELAY_MIN);
    set.is_starved() && (has_waiters || is_delayed)
}

/// Returns the replicas that should acknowledge commits.
pub(super) fn wanted(set: &ReplicaSet<'_>) -> Members {
    let shard = set.shard;
    let primary = set.shard.primary();
    let can_join = |r: &Instance| {
        let replicates = set.status(r).is_some_and(|s| s.replicates_from(primary));
        r.is_active() && replicates && set.is_attached(r) && !set.has_failed(r)
    };
    let is_usable = |r: &&Instance| {
        if r.acknowledges {
            r.is_active() && !set.has_failed(r)
        } else {
            can_join(r) && set.has_caught_up(r)
        }
    };
    let usable: Vec<_> = shard.replicas().iter().filter(is_usable).collect();
    // Protection is given up only when commits really stall or semi-sync is off, since this proxy may be the
    // one that is cut off, and when no replica is about to catch up.
    let is_lost = set.primary().is_some_and(|primary| !primary.requires_ack);
    let is_hopeless =
        (is_lost || lacks_only_acknowledgements(set)) && !shard.replicas().iter().any(can_join);
    if usable.is_empty() && (set.policy.waits_for_replica || !is_hopeless) {
        let remaining = shard.acknowledgers().filter(|r| r.is_active());
        return remaining.map(|r| r.id).collect();
    }
    set.select_acknowledgers(primary, &usable)
}

/// Returns true if the primary should wait for acknowledgements, and may be told so now.
fn should_require_ack(set: &ReplicaSet<'_>, primary: &ServerStatus) -> bool {
    let shard = set.shard;
    if primary.requires_ack {
        let has_replica = shard
            .replicas()
            .iter()
            .any(|r| r.state != InstanceState::Leaving);
        return !current(set).is_empty() || (set.policy.waits_for_replica && has_replica);
    }
    // Commits may have gone unacknowledged, so earlier confirmations must be withdrawn first.
    let is_acknowledging = |r: &Instance| set.status(r).is_some_and(|s| s.is_acknowledging);
    // If someone has turned semi-sync off, the proxies hold the commits, and nothing would show why.
    let has_failed = |r: &Instance| set.policy.waits_for_replica && set.has_failed(r);
    shard
        .acknowledgers()
        .any(|r| is_acknowledging(r) || has_failed(r))
        && !shard.acknowledgers().any(|r| set.is_confirmed(r))
}

impl FailoverMachine {
    /// Returns true if the replica has been unable to acknowledge since before the previous probes.
    fn is_silenced(&self, set: &ReplicaSet<'_>, replica: &Instance) -> bool {
        let is_muted = |status: Option<&ServerStatus>| status.is_some_and(|s| !s.may_acknowledge);
        self.disconnected.contains(&replica.id)
            || (is_muted(set.earlier(replica)) && is_muted(set.status(replica)))
    }

    /// Returns the next change to the set in the catalog, with its audit record.
    pub(super) fn next_acknowledgers(
        &self,
        set: &ReplicaSet<'_>,
        wanted: &Members,
    ) -> Option<(LeaderStep, String)> {
        let shard = set.shard;
        let before = current(set);
        let mut staying = shard.acknowledgers().filter(|r| wanted.contains(&r.id));
        let is_covered = staying.any(|r| set.is_confirmed(r) && set.has_caught_up(r));
        let is_member = |r: &&Instance| match (r.acknowledges, wanted.contains(&r.id)) {
            (true, true) => true,
            (true, false) => !(wanted.is_empty() || (is_covered && self.is_silenced(set, r))),
            (false, is_wanted) => is_wanted && set.is_confirmed(r) == is_protected(set),
        };
        let members: Vec<_> = shard.replicas().iter().filter(is_member).collect();
        let after: Members = members.iter().map(|r| r.id).collect();
        if after == before {
            return None;
        }
        let names = Vec::from_iter(members.iter().map(|r| r.name.as_str())).join(", ");
        let is_local = |r: &&Instance| r.zone == shard.primary().zone;
        let has_zones = !shard.replicas().iter().all(|r| is_local(&r));
        let policy = if members.is_empty() {
            "unprotected: no replica acknowledges its commits".to_string()
        } else if has_zones && members.iter().all(is_local) {
            format!("degraded: only {names} in the primary's zone acknowledges its commits")
        } else {
            format!("protected: its commits are acknowledged by {names}")
        };
        let why = format!("shard {} is {policy}", shard.name);
        Some((LeaderStep::SetAcknowledgers(after), why))
    }

    /// Returns the actions that silence outsiders, turn semi-sync on or off, and confirm members.
    pub(super) fn acknowledgement_tasks(
        &self,
        set: &ReplicaSet<'_>,
        wanted: &Members,
    ) -> Vec<InstanceTask> {
        let shard = set.shard;
        let primary_id = set.shard.primary().id;
        let Some(primary) = set.primary() else {
            return Vec::new();
        };
        let mut tasks = Vec::new();
        if should_require_ack(set, primary) != primary.requires_ack {
            tasks.push((primary_id, ServerAction::RequireAck(!primary.requires_ack)));
        }
        for replica in shard.replicas().iter().filter(|r| !wanted.contains(&r.id)) {
            let is_gone = set.status(replica).is_none() && set.has_failed(replica);
            // A stalled commit can hold the locks that dropping an account needs.
            if is_gone && !self.disconnected.contains(&replica.id) && !set.is_starved() {
                tasks.push((primary_id, ServerAction::Disconnect(replica.id)));
            }
        }
        let earlier = set.earlier(shard.primary());
        let mut outsiders = shard.replicas().iter().filter(|r| !r.acknowledges);
        let is_exclusive =
            outsiders.all(|r| self.is_silenced(set, r)) && !set.has_unknown_acknowledger();
        let can_confirm =
            is_exclusive && primary.requires_ack && earlier.is_some_and(|p| p.requires_ack);
        // The count is briefly too high while a replica reconnects.
        let is_lasting = earlier.is_some_and(|p| p.ack_clients == primary.ack_clients);
        let is_void = !primary.requires_ack || (set.has_unknown_acknowledger() && is_lasting);
        for (replica, status) in set.reachable_replicas() {
            let is_ready = status.is_acknowledging && status.replicates_from(shard.primary());
            let is_ready = is_ready && set.is_attached(replica) && set.has_caught_up(replica);
            let is_confirmed = set.is_confirmed(replica);
            let is_joining =
                !replica.acknowledges && wanted.contains(&replica.id) && is_protected(set);
            // Right after a newcomer is confirmed, no earlier probe shows that it is still wanted.
            let may_join = is_joining || (earlier.is_none() && is_protected(set));
            if is_confirmed && (is_void || !(replica.acknowledges || may_join)) {
                tasks.push((replica.id, ServerAction::Mark(TermMarker::None)));
            } else if !is_confirmed
                && (is_joining || (replica.acknowledges && can_confirm && is_ready))
            {
                tasks.push((
                    replica.id,
                    ServerAction::Mark(TermMarker::Replica(shard.term)),
                ));
            }
        }
        tasks
    }
}
