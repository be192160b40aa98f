//! Selects the instance that a failover promotes, and decides whether promoting it is safe. No I/O.

use crate::diagnosis::seems_alive;
use crate::observation::{ProbeFailure, ReplicaSet, ServerStatus};
use catalog::replication::FailoverMode;
use catalog::{Instance, InstanceId};
use std::time::Duration;

/// Returns true if a restarted primary has every acknowledged commit, whatever the missing replicas hold.
fn has_lost_nothing(set: &ReplicaSet<'_>, primary: &ServerStatus) -> bool {
    let history = set.primary_history();
    primary.is_durable
        && !set.shard.replication.lacks_durability
        && history.is_none_or(|seen| !seen.lacked_durability && seen.is_covered_by(primary))
        && members(set)
            .iter()
            .all(|(_, replica)| primary.executed.contains(&replica.received))
}

/// Returns why a failover of a dead or restarted primary could lose acknowledged commits, if it could.
///
/// Each such commit is on the primary's disk and on one of the acknowledging replicas. All of those must
/// respond: a missing one may hold the only other copy, and may still acknowledge for the old primary.
/// Only a restarted primary that has lost nothing can do without it.
pub fn risk_of_loss(set: &ReplicaSet<'_>) -> Option<String> {
    let mut acknowledgers = set.shard.acknowledgers();
    let is_intact = set.primary().is_some_and(|p| has_lost_nothing(set, p));
    let is_missing = |r: &&Instance| set.reported(r).is_none() && !(is_intact && set.has_failed(r));
    if let Some(missing) = acknowledgers.clone().find(is_missing) {
        let name = &missing.name;
        return Some(format!(
            "{name} does not respond, and may be the only replica with the last commits"
        ));
    }
    if set.primary().is_some() {
        return None;
    }
    if set.was_binlog_reset() {
        return Some("its binlog was reset, so the replicas may have skipped commits".to_string());
    }
    if set.has_unrecorded_gap() {
        return Some(
            "the catalog has yet to record that, and older proxies may acknowledge unlogged commits"
                .to_string(),
        );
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
    let member = |replica: &'a Instance| {
        let status = if replica.acknowledges {
            set.reported(replica)
        } else {
            set.status(replica)
                .filter(|s| replica.is_active() && follows(s))
        };
        Some((replica, status?))
    };
    set.shard.replicas().iter().filter_map(member).collect()
}

/// Selects the instance to promote: one that has all that any member has received. A restarted primary is
/// preferred, then the old primary's zone.
pub(crate) fn select_candidate<'a>(
    set: &ReplicaSet<'a>,
    wanted: Option<InstanceId>,
) -> Result<&'a Instance, String> {
    let mut all = members(set);
    if set.primary().is_none() && risk_of_loss(set).is_none() {
        // The acknowledgers have every acknowledged commit. No one can apply what only such a replica has.
        all.retain(|(replica, _)| replica.acknowledges || !set.has_failed_applier(replica));
    }
    let primary = set.shard.primary();
    all.extend(set.primary().map(|status| (primary, status)));
    let has_all = |status: &ServerStatus| {
        all.iter()
            .all(|(_, s)| status.received.contains(&s.received))
    };
    let eligible = all
        .iter()
        .filter(|(i, _)| set.status(i).is_some())
        .filter(|(i, s)| set.is_trusted(i) && has_all(s) && s.can_apply_received());
    let best = eligible.min_by_key(|(i, status)| {
        let place = (
            i.id != primary.id,
            set.shares_commit_outage(i),
            set.is_evacuated(i),
            i.zone != primary.zone,
        );
        (
            Some(i.id) != wanted,
            status.cannot_write_relay_log(),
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
    let name = &set.shard.name;
    let state = &set.shard.replication;
    let candidate = select_candidate(set, None);
    if let Some(why) = risk_of_loss(set) {
        return Some(format!(
            "{why}; bring the missing servers back, or run shardctl shard failover {name} --accept-data-loss"
        ));
    }
    let since_last = Duration::from_millis(set.now_ms.saturating_sub(state.last_failover_ms));
    // A primary that is silent or stalled may suffer from a load that would follow it.
    let is_doubtful = !set.fails_with(set.shard.primary(), ProbeFailure::Refused);
    match candidate {
        Err(why) => Some(format!("{why}; see shardctl instance list")),
        Ok(candidate) if candidate.id == set.shard.primary().id => None,
        Ok(candidate) if seems_alive(set) && set.shares_commit_outage(candidate) => Some(format!(
            "not all proxies reach {} either; check the network, or run shardctl shard failover {name}",
            candidate.name
        )),
        Ok(_) if state.failover != FailoverMode::Auto => Some(format!(
            "automatic failover is off; run shardctl shard failover {name}"
        )),
        Ok(_) if is_doubtful && since_last < set.policy.interval => Some(format!(
            "the last failover was {} ago (failover_interval_s); run shardctl shard failover {name}",
            stats::formatting::span(since_last.as_secs())
        )),
        Ok(_) => None,
    }
}
