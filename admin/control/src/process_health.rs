//! The health of the cluster's own processes: the metadata nodes, and this proxy's way to the shards.

use crate::Cluster;
use admin_types::report::{Finding, Severity};
use meta_client::NodeHealth;
use peers::call::SHARDS_UP;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::watch;

/// The pause between two checks of the metadata nodes.
const NODE_INTERVAL: Duration = Duration::from_secs(5);
/// The pause between two checks of this proxy, which send nothing while it reaches a shard.
const PROXY_INTERVAL: Duration = Duration::from_secs(1);
/// The subject of findings about the service as a whole.
pub(crate) const METADATA_SERVICE: &str = "metadata service";

/// The results of the latest checks.
#[derive(Debug, Default)]
pub struct ProcessHealth {
    nodes: watch::Sender<Option<NodeHealth>>,
    is_cut_off: AtomicBool,
}

impl ProcessHealth {
    /// Returns true if this proxy reaches no shard, while another one does.
    pub fn is_cut_off(&self) -> bool {
        self.is_cut_off.load(Ordering::Relaxed)
    }

    /// Returns `None` before the first check, and for an embedded node.
    pub(crate) fn nodes(&self) -> Option<NodeHealth> {
        self.nodes.borrow().clone()
    }

    /// Returns true if a request to the metadata service would only time out.
    pub(crate) fn lacks_quorum(&self) -> bool {
        self.nodes().is_some_and(|nodes| !nodes.has_quorum)
    }

    /// Reports a lost quorum, and each failed node.
    pub(crate) fn findings(&self) -> Vec<Finding> {
        let Some(nodes) = self.nodes() else {
            return Vec::new();
        };
        let mut found = Vec::new();
        if !nodes.has_quorum {
            let text = "this proxy reaches no quorum: statements continue, but there are no failovers and no \
                schema changes";
            let advice = "start the metadata nodes that are down, or repair the network";
            found.push(Finding::new(
                Severity::Critical,
                METADATA_SERVICE,
                text,
                advice,
            ));
        }
        let (severity, effect) = match nodes.spare_nodes() {
            _ if !nodes.has_quorum => (Severity::Critical, ""),
            0 => (
                Severity::Critical,
                ", and the next failure of a node ends all failovers",
            ),
            _ => (Severity::Warning, ""),
        };
        for node in &nodes.failed {
            let text = format!("the node at {} is down or cut off{effect}", node.address);
            let advice = format!(
                "start it; if it is lost, run shardctl cluster remove {} and add a new node",
                node.id
            );
            found.push(Finding::new(
                severity,
                format!("metadata node {}", node.id),
                text,
                advice,
            ));
        }
        found
    }
}

/// Asks the metadata nodes now.
pub(crate) async fn check_nodes(cluster: &Cluster) {
    let nodes = cluster.meta.node_health().await;
    cluster.processes.nodes.send_replace(nodes);
}

/// If no proxy reaches a shard, all stay ready, so that clients get an error that says why.
async fn is_cut_off(cluster: &Cluster) -> bool {
    if cluster.shards.count_up() > 0 || cluster.catalog().shards.is_empty() {
        return false;
    }
    let counters = cluster.proxies.counters().await;
    let mut serving = counters
        .proxies
        .iter()
        .filter(|proxy| proxy.counts.get("draining") != Some(&1));
    serving.any(|proxy| proxy.counts.get(SHARDS_UP) > Some(&0)) && cluster.shards.count_up() == 0
}

/// Starts the checks.
pub fn start(cluster: Arc<Cluster>) {
    let watched = cluster.clone();
    supervisor::spawn_local("metadata_node_check", async move || {
        loop {
            check_nodes(&watched).await;
            supervisor::succeeded();
            tokio::time::sleep(NODE_INTERVAL).await;
        }
    });
    supervisor::spawn_local("readiness_check", async move || {
        loop {
            let is_cut_off = is_cut_off(&cluster).await;
            cluster
                .processes
                .is_cut_off
                .store(is_cut_off, Ordering::Relaxed);
            supervisor::succeeded();
            tokio::time::sleep(PROXY_INTERVAL).await;
        }
    });
}
