//! Readiness, metrics and the audit log of a running proxy, for the admin port.

use crate::online_config::OnlineConfig;
use control::{Cluster, ClusterGauges};
use prometheus_client::encoding::text::{encode_eof, encode_registry};
use prometheus_client::metrics::{counter::Counter, family::Family, gauge::Gauge};
use prometheus_client::registry::Registry;
use proxy::{ProxyGauges, Shared};
use shard::HealthStatus;
use stats::audit::AuditEvent;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::UNIX_EPOCH;

/// The state that the admin port reports on.
pub(crate) struct ProxyStatus {
    proxy: Arc<Shared>,
    cluster: Arc<Cluster>,
    online: Arc<OnlineConfig>,
    /// A resharding worker accepts no clients, but still counts as ready.
    is_reshard_worker: bool,
    proxy_gauges: ProxyGauges,
    cluster_gauges: ClusterGauges,
}

impl ProxyStatus {
    /// Creates the status of a running proxy.
    pub(crate) fn new(
        proxy: Arc<Shared>,
        cluster: Arc<Cluster>,
        online: Arc<OnlineConfig>,
        is_reshard_worker: bool,
    ) -> Self {
        Self {
            proxy,
            cluster,
            online,
            is_reshard_worker,
            proxy_gauges: ProxyGauges::default(),
            cluster_gauges: ClusterGauges::default(),
        }
    }
}

impl admin::Status for ProxyStatus {
    fn not_ready(&self) -> Vec<String> {
        // One shard that is down must not make a load balancer drop every proxy.
        let registry = &self.proxy.registry;
        if registry.is_shutting_down() {
            vec!["the proxy is shutting down".to_string()]
        } else if registry.is_draining() && !self.is_reshard_worker {
            vec!["the proxy is drained".to_string()]
        } else if self.cluster.processes.is_cut_off() {
            vec!["the proxy reaches no shard, while other proxies do".to_string()]
        } else {
            Vec::new()
        }
    }

    fn shards_down(&self) -> Vec<String> {
        let catalog = self.proxy.catalog();
        let handles = self.proxy.shards();
        let names = catalog.shards.values().map(|shard| &shard.name);
        let is_up = |name: &String| {
            handles
                .get(name)
                .is_some_and(|h| h.health.status() == HealthStatus::Up)
        };
        names.filter(|name| !is_up(name)).cloned().collect()
    }

    fn metrics(&self) -> String {
        let mut page = String::new();
        self.proxy.metrics.encode(&mut page);
        self.proxy_gauges.encode(&self.proxy, &mut page);
        self.cluster_gauges.encode(&self.cluster, &mut page);
        self.online.encode(&mut page);
        encode_tasks(&mut page);
        // Writing to a String cannot fail.
        let _ = encode_eof(&mut page);
        page
    }

    fn audit(&self, event: AuditEvent, user: &str, client: SocketAddr, text: String) {
        self.proxy.statistics.audit_admin(event, user, client, text);
    }
}

/// Adds the metrics of the background tasks.
fn encode_tasks(page: &mut String) {
    let restarts = Family::<_, Counter>::default();
    let last_success = Family::<_, Gauge>::default();
    for (name, task) in supervisor::tasks() {
        let labels = [("task", name)];
        restarts.get_or_create(&labels).inc_by(task.restarts);
        let at = task
            .last_success
            .and_then(|at| at.duration_since(UNIX_EPOCH).ok());
        last_success
            .get_or_create(&labels)
            .set(at.unwrap_or_default().as_secs().cast_signed());
    }
    let mut registry = Registry::with_prefix("shardwright_task");
    registry.register(
        "restarts",
        "Restarts of a background task after a panic",
        restarts,
    );
    let help =
        "Unix time at which a background task last completed its work; 0 before the first time";
    registry.register("last_success_timestamp_seconds", help, last_success);
    let costs = Family::<_, Counter<f64, AtomicU64>>::default();
    let charged = shard::budget::costs();
    for name in supervisor::tasks().into_keys() {
        let cost = charged.get(name).copied().unwrap_or_default();
        costs
            .get_or_create(&[("task", name)])
            .inc_by(cost.as_secs_f64());
    }
    let help = "Time that servers have spent on the requests of a background task";
    registry.register("server_seconds", help, costs);
    // Writing to a String cannot fail.
    let _ = encode_registry(page, &registry);
}
