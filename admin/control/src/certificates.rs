//! Inspects the expiry of the TLS certificates that proxies and metadata nodes serve.

use crate::Cluster;
use admin_types::report::{Finding, Severity};
use meta_client::ClusterView;
use meta_client::clock::now_ms;
use peers::call::CountersRequest;
use stats::UtcTimestamp;

const DAY_MS: u64 = 24 * 60 * 60 * 1_000;
/// A certificate that expires within this time is a warning.
const WARNING_MS: u64 = 30 * DAY_MS;
/// A certificate that expires within this time is critical, which also raises an alert.
const CRITICAL_MS: u64 = 7 * DAY_MS;

/// Reports the certificates of the proxies that respond.
pub(crate) async fn inspect_proxies(cluster: &Cluster) -> Vec<Finding> {
    let mut out = Vec::new();
    let replies = cluster.proxies.0.call_all(CountersRequest {}).await;
    for reply in replies.per_proxy {
        let subject = format!("proxy {}", reply.proxy.name);
        for (file, expires_ms) in reply.result.unwrap_or_default().certificate_expiry {
            let certificate = format!("the TLS certificate {file}");
            out.extend(finding(&subject, &certificate, expires_ms));
        }
    }
    out
}

/// Reports the certificates of the metadata nodes.
pub(crate) fn inspect_nodes(view: &ClusterView) -> Vec<Finding> {
    let findings = view.members.iter().filter_map(|m| {
        let expires_ms = m.info.as_ref()?.certificate_expires_ms?;
        let subject = format!("metadata node {}", m.id);
        finding(&subject, "the TLS certificate", expires_ms)
    });
    findings.collect()
}

fn finding(subject: &str, certificate: &str, expires_ms: u64) -> Option<Finding> {
    let (severity, verb) = match expires_ms.saturating_sub(now_ms()) {
        0 => (Severity::Critical, "expired"),
        1..CRITICAL_MS => (Severity::Critical, "expires"),
        CRITICAL_MS..WARNING_MS => (Severity::Warning, "expires"),
        _ => return None,
    };
    let time = UtcTimestamp(expires_ms).date_and_time();
    let text = format!("{certificate} {verb} at {time} UTC");
    let advice =
        "replace the file, for example with shardctl pki init --renew; no restart is needed";
    Some(Finding::new(severity, subject, text, advice))
}
