//! The findings of `shardctl inspect` about a shard's replicas.

use super::checks::{self, Admission};
use super::facts::{self, ServerFacts};
use crate::Cluster;
use admin_types::report::{Finding, Severity};
use catalog::{Instance, Shard};

/// Reports the problems that the replication monitor sees.
pub(crate) fn inspect_problems(cluster: &Cluster, shard: &Shard) -> Vec<Finding> {
    cluster.topology.request_probes();
    let report = cluster.topology.report(shard.id);
    let finding = |problem: &ha::Problem| {
        let severity = if problem.kind.is_critical() {
            Severity::Critical
        } else {
            Severity::Warning
        };
        let (text, advice) = problem
            .text
            .rsplit_once("; ")
            .unwrap_or((&problem.text, ""));
        Finding::new(severity, problem.subject(shard), text, advice)
    };
    report
        .iter()
        .flat_map(|r| &r.problems)
        .map(finding)
        .collect()
}

/// Reads the instances that respond, the primary first; none if the primary does not.
async fn members(cluster: &Cluster, shard: &Shard) -> Vec<ServerFacts> {
    let Ok(login) = (cluster.logins)(&shard.name) else {
        return Vec::new();
    };
    // Servers that do not respond have findings of their own.
    let report = cluster.topology.report(shard.id).unwrap_or_default();
    let responds = |i: &&Instance| {
        report
            .instances
            .get(&i.id)
            .is_none_or(|seen| seen.probe.is_ok())
    };
    let reachable = Vec::from_iter(shard.instances().iter().filter(responds));
    let members = Vec::from_iter(
        facts::of_instances(&login, reachable)
            .await
            .into_iter()
            .flatten(),
    );
    let has_primary = members
        .first()
        .is_some_and(|m| m.name == shard.primary().name);
    if has_primary { members } else { Vec::new() }
}

fn admission_obstacles(members: &[ServerFacts]) -> Vec<String> {
    let mut messages = Vec::new();
    for member in members {
        messages.extend(checks::wrong_settings(member, Admission::Adopt));
    }
    for replica in members.iter().skip(1) {
        messages.extend(checks::differences(replica, members, Admission::Adopt));
    }
    messages
}

/// Reports the settings for which `instance add` would refuse one of a shard's instances.
pub(crate) async fn repeat_admission_checks(cluster: &Cluster, shard: &Shard) -> Option<Finding> {
    let text = admission_obstacles(&members(cluster, shard).await).join("; ");
    let (text, advice) = text
        .rsplit_once("; ")
        .unwrap_or((&text, "see shardctl inspect"));
    let subject = format!("shard {}", shard.name);
    (!text.is_empty()).then(|| Finding::new(Severity::Warning, subject, text, advice))
}

/// Checks the settings of a shard's instances, and looks for replicas that are not in the catalog.
pub(crate) async fn inspect_servers(cluster: &Cluster, shard: &Shard) -> Vec<Finding> {
    let members = members(cluster, shard).await;
    let Some(primary) = members.first() else {
        return Vec::new();
    };
    let mut messages = Vec::new();
    if shard.is_managed() {
        messages.extend(admission_obstacles(&members));
        for replica in members.iter().skip(1) {
            messages.extend(checks::risky_settings(replica));
            messages.extend(checks::unverified_source(replica));
        }
    }
    let is_known = |id: &&String| {
        members
            .iter()
            .any(|m| m.setting("server_id") == id.as_str())
    };
    if members.len() == shard.instances().len() {
        messages.extend(primary.connected.iter().filter(|id| !is_known(id)).map(|id| {
            format!(
                "the replica with server_id {id} is not an instance, so it cannot be promoted; add it with \
                 shardctl instance add"
            )
        }));
    }
    let finding = |message: &String| {
        let (text, advice) = message.split_once("; ").unwrap_or((message, ""));
        Finding::new(
            Severity::Warning,
            format!("shard {}", shard.name),
            text,
            advice,
        )
    };
    messages.iter().map(finding).collect()
}
