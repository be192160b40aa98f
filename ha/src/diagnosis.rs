//! Turns probes into named diagnoses: of the primary, for failover, and of all instances, for alerts. No I/O.

use crate::observation::{ProbeFailure, ReceiverState, ReplicaSet, ServerStatus};
use catalog::replication::FailoverMode;
use catalog::{Instance, InstanceId, InstanceState};
use shard::TermMarker;
use std::time::Duration;

/// The state of a shard's primary.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PrimaryDiagnosis {
    /// It responds and has the marker of its term, if it needs one.
    Working,
    /// A switchover demoted it and was then given up. It has every commit.
    Demoted,
    /// It responds, but has restarted or was reconfigured during its term.
    Restarted,
    /// It does not respond, but only briefly, or a replica still hears from it.
    Suspect,
    /// Neither this proxy nor any replica hears from it.
    Dead,
}

/// Diagnoses the primary. Replicas are the witnesses: while one of them receives heartbeats, the primary is
/// overloaded or cut off from this proxy, and is left alone.
pub fn diagnose_primary(set: &ReplicaSet<'_>) -> PrimaryDiagnosis {
    let (shard, primary) = (set.shard, set.shard.primary());
    if let Some(status) = set.primary() {
        return match status.marker {
            _ if !shard.replication.is_marked => PrimaryDiagnosis::Working,
            TermMarker::Primary(term) if term == shard.term => PrimaryDiagnosis::Working,
            TermMarker::Demoted(term) if term == shard.term => PrimaryDiagnosis::Demoted,
            _ => PrimaryDiagnosis::Restarted,
        };
    }
    let hears_primary = |(_, status): (_, &ServerStatus)| {
        status.source_if(primary).is_some() && status.receiver() == ReceiverState::Running
    };
    let is_alive = matches!(set.failure(primary), Some((ProbeFailure::Rejected, _)));
    if is_alive || !set.has_failed(primary) || set.reachable_replicas().any(hears_primary) {
        PrimaryDiagnosis::Suspect
    } else {
        PrimaryDiagnosis::Dead
    }
}

/// Returns why a failover of a dead or restarted primary could lose acknowledged commits, if it could.
///
/// Each such commit is on the primary's disk and on one of the acknowledging replicas. All of those must
/// respond: a missing one may hold the only other copy, and may still acknowledge for the old primary.
pub fn risk_of_loss(set: &ReplicaSet<'_>) -> Option<String> {
    let mut acknowledgers = set.shard.acknowledgers();
    if let Some(missing) = acknowledgers.clone().find(|r| set.status(r).is_none()) {
        let name = &missing.name;
        return Some(format!(
            "{name} does not respond, and may be the only replica with the last commits"
        ));
    }
    if set.primary().is_some() {
        return None;
    }
    if acknowledgers.clone().next().is_none() {
        return Some("no replica was acknowledging its commits".to_string());
    }
    if set.had_stranded_commits() {
        let why = "commits were waiting while no replica was connected, and a shutdown reports those as done";
        return Some(why.to_string());
    }
    if let Some(unconfirmed) = acknowledgers.find(|r| !set.is_confirmed(r)) {
        let name = &unconfirmed.name;
        return Some(format!(
            "{name} has restarted or had not caught up, and may lack commits"
        ));
    }
    None
}

/// Returns the replicas that may hold commits of this term.
pub fn members<'a>(set: &ReplicaSet<'a>) -> Vec<(&'a Instance, &'a ServerStatus)> {
    let follows = |s: &ServerStatus| s.source_if(set.shard.primary()).is_some();
    let replicas = set.reachable_replicas();
    let members = replicas.filter(|(r, s)| r.acknowledges || (r.is_active() && follows(s)));
    members.collect()
}

/// Selects the instance to promote: one that has all that any member has received. A restarted primary is
/// preferred, then the old primary's zone.
pub fn select_candidate<'a>(
    set: &ReplicaSet<'a>,
    wanted: Option<InstanceId>,
) -> Result<&'a Instance, String> {
    let (mut all, primary) = (members(set), set.shard.primary());
    all.extend(set.primary().map(|status| (primary, status)));
    let has_all = |status: &ServerStatus| {
        all.iter()
            .all(|(_, s)| status.received.contains(&s.received))
    };
    let eligible = all
        .iter()
        .filter(|(i, s)| i.is_active() && has_all(s) && s.can_apply_received());
    let best = eligible.min_by_key(|(i, status)| {
        let place = (
            i.id != primary.id,
            set.is_evacuated(i),
            i.zone != primary.zone,
        );
        (
            Some(i.id) != wanted,
            place,
            !status.executed.contains(&status.received),
            i.id,
        )
    });
    match best {
        Some((best, _)) if wanted.is_none_or(|id| id == best.id) => Ok(best),
        Some((best, _)) => Err(format!(
            "the requested replica is unreachable or lacks transactions that {} has",
            best.name
        )),
        None => Err("no reachable replica has and can apply all transactions".to_string()),
    }
}

/// Returns why a dead or restarted primary is not replaced automatically.
pub fn failover_obstacle(set: &ReplicaSet<'_>) -> Option<String> {
    let (name, state) = (&set.shard.name, &set.shard.replication);
    let candidate = select_candidate(set, None);
    if let Some(why) = risk_of_loss(set) {
        return Some(format!(
            "{why}; bring the missing servers back, or run shardctl shard failover {name} --accept-data-loss"
        ));
    }
    let since_last = Duration::from_millis(set.now_ms.saturating_sub(state.last_failover_ms));
    match candidate {
        Err(why) => Some(format!("{why}; see shardctl instance list")),
        Ok(candidate) if candidate.id == set.shard.primary().id => None,
        Ok(_) if state.failover != FailoverMode::Auto => Some(format!(
            "automatic failover is off; run shardctl shard failover {name}"
        )),
        Ok(_) if since_last < set.policy.interval => Some(format!(
            "the last failover was {} s ago (failover_interval_s); run shardctl shard failover {name}",
            since_last.as_secs()
        )),
        Ok(_) => None,
    }
}

/// A kind of problem with a replica set.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ProblemKind {
    /// The primary has failed and is not replaced automatically.
    FailoverBlocked,
    /// Commits wait for an acknowledgement that no replica gives.
    CommitsStalled,
    /// No replica acknowledges commits, so there can be no automatic failover.
    ShardUnprotected,
    /// Only replicas in the primary's zone acknowledge commits.
    ZoneDegraded,
    /// A replica does not respond.
    ReplicaDown,
    /// A replica does not receive or apply the primary's transactions.
    ReplicationStopped,
    /// A replica has errant transactions.
    InstanceQuarantined,
}

impl ProblemKind {
    /// Returns the name of the alert.
    pub fn name(self) -> &'static str {
        match self {
            Self::FailoverBlocked => "FailoverBlocked",
            Self::CommitsStalled => "CommitsStalled",
            Self::ShardUnprotected => "ShardUnprotected",
            Self::ZoneDegraded => "ZoneDegraded",
            Self::ReplicaDown => "ReplicaDown",
            Self::ReplicationStopped => "ReplicationStopped",
            Self::InstanceQuarantined => "InstanceQuarantined",
        }
    }

    /// Returns true if the shard is unavailable, or would be after one more failure.
    pub fn is_critical(self) -> bool {
        self <= Self::ShardUnprotected
    }
}

/// A problem with a replica set.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Problem {
    /// What is wrong.
    pub kind: ProblemKind,
    /// The replica concerned; `None` for the shard as a whole.
    pub instance: Option<InstanceId>,
    /// What happened, and what to do.
    pub text: String,
}

impl Problem {
    /// Names what the problem is about, such as `shard s1` or `instance s1-2`.
    pub fn subject(&self, shard: &catalog::Shard) -> String {
        match self.instance.and_then(|id| shard.instance(id)) {
            Some(instance) => format!("instance {}", instance.name),
            None => format!("shard {}", shard.name),
        }
    }
}

/// Lists the problems of a replica set. There are none during a failover or switchover.
pub fn problems(set: &ReplicaSet<'_>) -> Vec<Problem> {
    if set.shard.replication.change.is_some() {
        return Vec::new();
    }
    let of_shard = set.shard.is_managed().then(|| shard_problem(set)).flatten();
    let of_replica = |r: &Instance| Some((Some(r.id), replica_problem(set, r)?));
    let of_replicas = set.shard.replicas().iter().filter_map(of_replica);
    let all = of_shard.map(|p| (None, p)).into_iter().chain(of_replicas);
    let problem = |(instance, (kind, text))| Problem {
        kind,
        instance,
        text,
    };
    all.map(problem).collect()
}

fn shard_problem(set: &ReplicaSet<'_>) -> Option<(ProblemKind, String)> {
    let (shard, primary) = (set.shard, set.shard.primary());
    let state = match diagnose_primary(set) {
        PrimaryDiagnosis::Dead => Some("is down"),
        PrimaryDiagnosis::Restarted => Some("has restarted"),
        _ => None,
    };
    if let Some(state) = state {
        let text = format!(
            "primary {} {state}, but {}",
            primary.name,
            failover_obstacle(set)?
        );
        return Some((ProblemKind::FailoverBlocked, text));
    }
    let is_local = |r: &Instance| r.zone == primary.zone;
    let is_remote = |r: &Instance| !is_local(r) && !set.is_evacuated(r);
    let (kind, text) = if set.is_starved() {
        (
            ProblemKind::CommitsStalled,
            "commits wait because no replica acknowledges them; restore a replica",
        )
    } else if set.has_unknown_acknowledger() {
        (
            ProblemKind::ShardUnprotected,
            "a server that is not an instance acknowledges commits, so a failover could lose them; add it \
             with shardctl instance add, or turn off its semi-sync",
        )
    } else if shard.acknowledgers().next().is_none() {
        (
            ProblemKind::ShardUnprotected,
            "no replica acknowledges commits, so there is no automatic failover; restore or add a replica",
        )
    } else if set
        .reachable_replicas()
        .any(|(r, _)| r.acknowledges && !set.is_confirmed(r))
    {
        (
            ProblemKind::ShardUnprotected,
            "semi-sync is not in effect yet, so there is no automatic failover; if this lasts, see the logs",
        )
    } else if shard.acknowledgers().all(is_local) && shard.replicas().iter().any(is_remote) {
        (
            ProblemKind::ZoneDegraded,
            "only the primary's zone acknowledges commits, so losing it could lose them; restore the other \
             zone's replicas",
        )
    } else {
        return None;
    };
    Some((kind, text.to_string()))
}

fn replica_problem(set: &ReplicaSet<'_>, replica: &Instance) -> Option<(ProblemKind, String)> {
    let rebuild = format!("shardctl instance rebuild {}", replica.name);
    if let InstanceState::Quarantined { errant } = &replica.state {
        let text = format!("it has transactions that the primary lacks ({errant}); run {rebuild}");
        return Some((ProblemKind::InstanceQuarantined, text));
    }
    if !replica.is_active() || !set.has_failed(replica) {
        return None;
    }
    if let Some((_, why)) = set.failure(replica) {
        return Some((
            ProblemKind::ReplicaDown,
            format!("it does not respond: {why}"),
        ));
    }
    let source = set.status(replica)?.source.as_ref();
    let text = match source.filter(|s| !s.error.is_empty()) {
        // The primary's failure has an alert of its own.
        _ if set.primary().is_none() => return None,
        Some(source) => format!(
            "replication fails: {}; fix the cause, or run {rebuild}",
            source.error
        ),
        // An external system may know the primary under another address.
        None if !set.shard.is_managed() && source.is_some_and(|s| s.is_applying) => return None,
        None => "it does not replicate from the primary".to_string(),
    };
    Some((ProblemKind::ReplicationStopped, text))
}
