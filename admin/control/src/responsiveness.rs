//! Findings about processes that respond late or not at all, for the inspection and for alerts.

use crate::Cluster;
use admin_types::report::{Finding, Severity};
use peers::SlowPart;

/// Reports the part of the cluster that this proxy has measured to be slow.
pub(crate) fn overload(cluster: &Cluster) -> Option<Finding> {
    let peers = &cluster.proxies.0;
    let overload = peers.overload()?;
    let step = match overload.part {
        SlowPart::ThisProxy => format!("background tasks of proxy {}", peers.me().name),
        SlowPart::MetadataService => "reads from the metadata service".to_string(),
        SlowPart::OtherProxy(name) => format!("calls to proxy {name}"),
    };
    let text = format!(
        "{step} are repeatedly delayed by {}, which slows schema changes, cutovers and cross-shard \
         totals; calls between proxies now time out after {} (at least peers.call_timeout_ms)",
        stats::formatting::millis(overload.delay.as_millis() as u64),
        stats::formatting::millis(peers.call_timeout().as_millis() as u64)
    );
    let advice = "check CPU, memory, disk and network there, and reduce the load or add capacity";
    Some(Finding::new(Severity::Warning, "latency", text, advice))
}

/// Reports the proxies that were fenced because they fell silent, and so are no longer in the proxy list.
pub(crate) fn lost_proxies(cluster: &Cluster) -> Vec<Finding> {
    let finding = |name: String| {
        let text =
            "the proxy stopped responding and was fenced: it is frozen, cut off or has crashed";
        let advice = "it rejoins by itself if it resumes; otherwise check its host and restart it";
        Finding::new(Severity::Warning, format!("proxy {name}"), text, advice)
    };
    let lost = cluster.proxies.0.lost_proxies();
    lost.into_iter().map(finding).collect()
}
