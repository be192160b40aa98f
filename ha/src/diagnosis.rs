//! Turns probes into named diagnoses: of the primary, for failover, and of all instances, for alerts. No I/O.

use crate::failover_candidate::failover_obstacle;
use crate::observation::{ProbeFailure, ReceiverState, ReplicaSet, ServerStatus};
use catalog::{Instance, InstanceId, InstanceState};
use shard::{GtidSet, TermMarker};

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
    /// Neither this proxy nor any replica hears from it, it is shutting down, or no proxy can commit on it.
    Dead,
}

/// Diagnoses the primary. Replicas are the witnesses: while one of them receives heartbeats, the primary is
/// overloaded or cut off from this proxy, and is left alone unless the commits of all proxies fail.
pub fn diagnose_primary(set: &ReplicaSet<'_>) -> PrimaryDiagnosis {
    let shard = set.shard;
    let primary = set.shard.primary();
    if let Some(status) = set.primary() {
        return match status.marker {
            _ if !shard.replication.is_marked => PrimaryDiagnosis::Working,
            TermMarker::Primary(term) if term == shard.term => PrimaryDiagnosis::Working,
            TermMarker::Demoted(term) if term == shard.term => PrimaryDiagnosis::Demoted,
            _ => PrimaryDiagnosis::Restarted,
        };
    }
    if set.has_failed(primary) && (!seems_alive(set) || set.has_commit_outage()) {
        PrimaryDiagnosis::Dead
    } else {
        PrimaryDiagnosis::Suspect
    }
}

/// Returns true if a primary that has failed its probe may still work for others.
pub(crate) fn seems_alive(set: &ReplicaSet<'_>) -> bool {
    let primary = set.shard.primary();
    let hears_primary = |(_, status): (_, &ServerStatus)| {
        status.source_if(primary).is_some() && status.receiver() == ReceiverState::Running
    };
    let is_heard = set.reachable_replicas().any(hears_primary);
    match set.failure(primary) {
        Some((ProbeFailure::Rejected, _)) => true,
        Some((ProbeFailure::DiskStalled, _)) => false,
        Some((ProbeFailure::CannotCommit, _)) => set
            .reported(primary)
            .is_some_and(|status| !status.is_binlog_closed),
        // MySQL sends heartbeats for seconds into a shutdown. Commits show that only this proxy is refused.
        Some((ProbeFailure::Refused, _)) => is_heard && set.has_recent_commits(),
        _ => is_heard,
    }
}

/// Says what has happened to a dead or restarted primary, to follow its name.
pub(crate) fn describe_failure(set: &ReplicaSet<'_>) -> String {
    match set.failure(set.shard.primary()) {
        None => "has restarted".to_string(),
        Some((ProbeFailure::DiskStalled, _)) => "cannot write to its disk".to_string(),
        Some((ProbeFailure::CannotCommit, why)) => format!("takes no commits ({why})"),
        Some((_, why)) if seems_alive(set) => format!("is out of the proxies' reach ({why})"),
        Some(_) => "is down".to_string(),
    }
}

/// A kind of problem with a replica set.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ProblemKind {
    /// The primary has failed and is not replaced automatically.
    FailoverBlocked,
    /// The disk of an instance is full or hangs.
    DiskStalled,
    /// Commits wait or fail, and a failover would not help.
    CommitsStalled,
    /// No replica acknowledges commits, so there can be no automatic failover.
    ShardUnprotected,
    /// Only replicas in the primary's zone acknowledge commits.
    ZoneDegraded,
    /// A replica does not respond.
    ReplicaDown,
    /// A replica does not receive or apply the primary's transactions.
    ReplicationStopped,
    /// A replica is far behind the primary.
    ReplicaLagging,
    /// A replica has errant transactions.
    InstanceQuarantined,
    /// A replica's data may differ from the primary's.
    InstanceDiverged,
}

impl ProblemKind {
    /// Returns the name of the alert.
    pub fn name(self) -> &'static str {
        match self {
            Self::FailoverBlocked => "FailoverBlocked",
            Self::DiskStalled => "DiskStalled",
            Self::CommitsStalled => "CommitsStalled",
            Self::ShardUnprotected => "ShardUnprotected",
            Self::ZoneDegraded => "ZoneDegraded",
            Self::ReplicaDown => "ReplicaDown",
            Self::ReplicationStopped => "ReplicationStopped",
            Self::ReplicaLagging => "ReplicaLagging",
            Self::InstanceQuarantined => "InstanceQuarantined",
            Self::InstanceDiverged => "InstanceDiverged",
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
    /// The instance concerned; `None` for the shard as a whole.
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
    let of_instance = |i: &Instance| Some((Some(i.id), instance_problem(set, i)?));
    let of_instances = set.shard.instances().iter().filter_map(of_instance);
    let all = of_shard.map(|p| (None, p)).into_iter().chain(of_instances);
    let problem = |(instance, (kind, text))| Problem {
        kind,
        instance,
        text,
    };
    all.map(problem).collect()
}

fn shard_problem(set: &ReplicaSet<'_>) -> Option<(ProblemKind, String)> {
    let primary = set.shard.primary();
    if let PrimaryDiagnosis::Dead | PrimaryDiagnosis::Restarted = diagnose_primary(set) {
        let state = describe_failure(set);
        let text = format!(
            "primary {} {state}, but {}",
            primary.name,
            failover_obstacle(set)?
        );
        return Some((ProblemKind::FailoverBlocked, text));
    }
    let interruption = set.commit_interruption().filter(|_| !set.is_starved());
    if let Some(lasting) =
        interruption.filter(|found| found.duration >= set.policy.failed_after * 2)
    {
        let text = format!(
            "the heartbeats of this proxy on {0} have failed for {1}: {2}; remove the cause, which shardctl \
             instance status {0} may show",
            primary.name,
            stats::formatting::span(lasting.duration.as_secs()),
            lasting.why
        );
        return Some((ProblemKind::CommitsStalled, text));
    }
    protection_problem(set)
}

fn protection_problem(set: &ReplicaSet<'_>) -> Option<(ProblemKind, String)> {
    let shard = set.shard;
    let primary = set.shard.primary();
    let is_local = |r: &Instance| r.zone == primary.zone;
    let is_remote = |r: &Instance| !is_local(r) && !set.is_evacuated(r);
    let (kind, text) = if set.is_starved() {
        (
            ProblemKind::CommitsStalled,
            "commits wait because no replica acknowledges them; restore a replica, or set without_replica to \
             continue",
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
            "a replica has not applied its primary's latest change of semi-sync, so there is no automatic \
             failover; if this lasts, see shardctl instance list",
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

fn instance_problem(set: &ReplicaSet<'_>, instance: &Instance) -> Option<(ProblemKind, String)> {
    match set.failure(instance) {
        Some((ProbeFailure::DiskStalled, why)) if set.has_failed(instance) => {
            let text = format!("{why}; free space on its disk, or repair it");
            Some((ProblemKind::DiskStalled, text))
        }
        _ if instance.id == set.shard.primary().id => None,
        _ => replica_problem(set, instance),
    }
}

/// Returns true if all errant transactions of a quarantined replica come from primaries that were replaced
/// without loss, so that it is rebuilt once they are saved.
pub fn is_due_for_rebuild(set: &ReplicaSet<'_>, replica: &Instance) -> bool {
    matches!(replica.state, InstanceState::Quarantined { .. })
        && set
            .errant(replica)
            .is_some_and(|errant| allows_rebuild(set, replica, &errant))
}

fn allows_rebuild(set: &ReplicaSet<'_>, replica: &Instance, errant: &GtidSet) -> bool {
    let failed = &set.shard.replication.failed_primaries;
    // Hidden ones cannot be saved, because nothing tells where they begin.
    let is_hidden = set
        .earlier(replica)
        .is_some_and(|status| status.has_hidden_errant(set.shard.primary()));
    set.policy.rebuilds
        && !is_hidden
        && !errant.is_empty()
        && errant.servers().all(|server| failed.contains(&server))
}

fn describe_divergence(set: &ReplicaSet<'_>, replica: &Instance, rebuild: &str) -> Option<String> {
    let (why, may_hold_only_copy) = match &replica.state {
        InstanceState::Diverged {
            why,
            may_hold_only_copy,
        } => (why.clone(), *may_hold_only_copy),
        InstanceState::Active if set.shard.is_managed() => {
            let is_clean = set.errant(replica).is_some_and(|errant| errant.is_empty());
            (set.divergence(replica)?, !is_clean)
        }
        _ => return None,
    };
    let then = format!("run {rebuild} unless that starts by itself");
    let advice = match set.status(replica) {
        _ if may_hold_only_copy || set.primary().is_none() => {
            "keep the server: it may hold the only copy of acknowledged commits".to_string()
        }
        _ if replica.verification.difference.is_some() => {
            format!(
                "check that the primary has the right rows, then run {rebuild} and take a new backup"
            )
        }
        None => format!("start its server, then {then}"),
        Some(status) if status.is_binlog_closed => {
            format!("restart its server, with log_bin and no binlog filter, then {then}")
        }
        Some(status) => match status.lossy_settings.first() {
            Some(name) => format!("restore the default of {name}, then {then}"),
            None => then,
        },
    };
    Some(format!(
        "it cannot become the primary of shard {}, because {why}; {advice}",
        set.shard.name
    ))
}

fn replica_problem(set: &ReplicaSet<'_>, replica: &Instance) -> Option<(ProblemKind, String)> {
    let rebuild = format!("shardctl instance rebuild {}", replica.name);
    if let InstanceState::Quarantined { errant } = &replica.state {
        let known = set.errant(replica).or_else(|| errant.parse().ok());
        let advice = if known.is_some_and(|errant| allows_rebuild(set, replica, &errant)) {
            "it is rebuilt once they are saved: if this lasts, see shardctl audit".to_string()
        } else {
            format!(
                "they may be acknowledged commits: keep the server until you have recovered them from its \
                 binlog, and only then run {rebuild}"
            )
        };
        let text = format!("it has transactions that the primary lacks ({errant}); {advice}");
        return Some((ProblemKind::InstanceQuarantined, text));
    }
    if let Some(text) = describe_divergence(set, replica, &rebuild) {
        return Some((ProblemKind::InstanceDiverged, text));
    }
    if !replica.is_active() || !set.has_failed(replica) {
        return None;
    }
    if let Some((_, why)) = set.failure(replica) {
        return Some((
            ProblemKind::ReplicaDown,
            format!("it does not respond: {why}; start its server, or check the network"),
        ));
    }
    let source = set.status(replica)?.source.as_ref();
    let text = match source.filter(|s| !s.error.is_empty()) {
        // The primary's failure has an alert of its own.
        _ if set.primary().is_none() => return None,
        _ if set.has_lost_own_commits(replica) => format!(
            "it has lost commits of its time as the primary, which replication would skip; run {rebuild}"
        ),
        Some(source) => format!(
            "replication fails: {}; fix the cause, or run {rebuild}",
            source.error
        ),
        // An external system may know the primary under another address.
        None if !set.shard.is_managed() && source.is_some_and(|s| s.is_applying) => return None,
        None => format!("it does not replicate from the primary; if this lasts, run {rebuild}"),
    };
    Some((ProblemKind::ReplicationStopped, text))
}
