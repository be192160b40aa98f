//! Cluster gauges for /metrics, sampled from this process's view at scrape time.

use crate::Cluster;
use prometheus_client::encoding::text::encode_registry;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use shard::HealthStatus;
use std::sync::atomic::{AtomicU64, Ordering};

type Number = Gauge<u64, AtomicU64>;

/// Cluster-level gauges, updated on each scrape.
#[derive(Debug)]
pub struct ClusterGauges {
    epoch: Number,
    tables: Number,
    jobs: Number,
    drift: Number,
    /// One series per shard in the catalog.
    shard_up: Family<[(&'static str, String); 1], Number>,
    registry: Registry,
}

impl Default for ClusterGauges {
    fn default() -> Self {
        let mut registry = Registry::with_prefix("shardwright");
        let mut gauge = |name: &str, help: &str| {
            let gauge = Number::default();
            registry.register(name, help, gauge.clone());
            gauge
        };
        let epoch = gauge(
            "catalog_epoch",
            "Epoch of the latest catalog known to this process",
        );
        let tables = gauge("catalog_tables", "Number of tables in the catalog");
        let jobs = gauge("jobs", "Number of unfinished jobs");
        let drift = gauge(
            "schema_drift",
            "Differences between the shards' tables and the catalog found by the last drift check",
        );
        let shard_up = Family::default();
        let help = "1 if the last health check of the shard succeeded, else 0";
        registry.register("shard_up", help, shard_up.clone());
        Self {
            epoch,
            tables,
            jobs,
            drift,
            shard_up,
            registry,
        }
    }
}

impl ClusterGauges {
    /// Samples the gauges and appends them to `page` in the OpenMetrics text format.
    pub fn encode(&self, cluster: &Cluster, page: &mut String) {
        let catalog = cluster.catalog();
        self.epoch.set(catalog.epoch);
        self.tables.set(catalog.tables.len() as u64);
        self.jobs.set(catalog.jobs.len() as u64);
        self.drift.set(cluster.schema_drift.load(Ordering::Relaxed));
        // Drop the series of removed shards.
        self.shard_up.clear();
        for (name, handle) in cluster.shards.all().iter() {
            let up = self.shard_up.get_or_create(&[("shard", name.clone())]);
            up.set(u64::from(handle.health.status() == HealthStatus::Up));
        }
        // Writing to a String cannot fail.
        let _ = encode_registry(page, &self.registry);
    }
}
