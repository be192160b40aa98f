//! Gauges for /metrics, sampled at scrape time.

use crate::process_state::Shared;
use crate::statistics::durations::Durations;
use prometheus_client::encoding::text::encode_registry;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use shard::PoolCounts;
use std::sync::atomic::{AtomicU64, Ordering};

type Number = Gauge<u64, AtomicU64>;

/// The proxy's gauges, updated on each scrape.
#[derive(Debug)]
pub struct ProxyGauges {
    sessions: Number,
    epoch: Number,
    idle: Number,
    /// Connections by shard and state: leased, pipelined or idle.
    connections: Family<[(&'static str, String); 2], Number>,
    waiting: Family<[(&'static str, String); 1], Number>,
    prepared: Number,
    oldest_prepared: Gauge<f64, AtomicU64>,
    blocked: Number,
    hot_key: Gauge<f64, AtomicU64>,
    recovered: Counter,
    durations: Durations,
    registry: Registry,
}

impl Default for ProxyGauges {
    fn default() -> Self {
        let mut registry = Registry::with_prefix("shardwright");
        let mut gauge = |name: &str, help: &str| {
            let gauge = Number::default();
            registry.register(name, help, gauge.clone());
            gauge
        };
        let sessions = gauge("sessions", "Client sessions");
        let help = "Catalog epoch that all workers have reached";
        let epoch = gauge("workers_epoch", help);
        let help = "Longest time that a session has been idle in its transaction";
        let idle = gauge("idle_transaction_seconds", help);
        let help = "Prepared transaction branches on all shards, as of the last recovery scan";
        let prepared = gauge("prepared_branches", help);
        let help = "Branches whose rows were changed by another transaction and that need RESOLVE \
            TRANSACTION";
        let blocked = gauge("blocked_branches", help);
        let oldest_prepared = Gauge::<f64, AtomicU64>::default();
        let name = "prepared_branches_oldest_seconds";
        let help = "Age of the oldest prepared branch that is not blocked";
        registry.register(name, help, oldest_prepared.clone());
        let hot_key = Gauge::<f64, AtomicU64>::default();
        let help = "Largest share of a hot key in a table's reads or writes, over 5 minutes";
        registry.register("hot_key_ratio", help, hot_key.clone());
        let recovered: Counter = Counter::default();
        let help = "Branches resolved by this proxy's recovery";
        registry.register("recovered_branches", help, recovered.clone());
        let connections = Family::default();
        let waiting = Family::default();
        let help = "Pooled shard connections, by shard and state";
        registry.register("pool_connections", help, connections.clone());
        let help = "Statements waiting for a shard connection, by shard";
        registry.register("pool_waiting", help, waiting.clone());
        let durations = Durations::default();
        registry.register_collector(Box::new(durations.clone()));
        Self {
            durations,
            sessions,
            epoch,
            idle,
            connections,
            waiting,
            prepared,
            oldest_prepared,
            blocked,
            hot_key,
            recovered,
            registry,
        }
    }
}

impl ProxyGauges {
    /// Appends the gauges to `page` in the OpenMetrics text format.
    pub fn encode(&self, proxy: &Shared, page: &mut String) {
        self.sessions.set(proxy.registry.count() as u64);
        self.epoch.set(proxy.min_worker_epoch());
        self.idle.set(proxy.registry.idle_transaction_s());
        let (prepared, oldest_ms) = proxy.recovery.in_doubt();
        self.prepared.set(prepared);
        self.oldest_prepared.set(oldest_ms as f64 / 1_000.0);
        self.blocked.set(proxy.recovery.blocked());
        // The maximum keeps the counter monotonic when scrapes overlap.
        let recovered = self.recovered.inner();
        recovered.fetch_max(proxy.recovery.recovered(), Ordering::Relaxed);
        let statistics = &proxy.statistics;
        self.durations
            .set(statistics.totals(), statistics.dropped());
        let recent = stats::history::TimeRange::last_minutes(5, meta_client::clock::now_ms());
        let percent = statistics.keys(recent).hottest_share();
        self.hot_key.set(percent as f64 / 100.0);
        // Drop the series of removed shards.
        self.connections.clear();
        self.waiting.clear();
        let shards = proxy.shards();
        let unused = shards.keys().map(|s| (s.clone(), PoolCounts::default()));
        for (shard, counts) in unused.chain(proxy.pools.all()) {
            for (state, n) in [
                ("leased", counts.leased),
                ("pipelined", counts.pipelines),
                ("idle", counts.idle),
            ] {
                let labels = [("shard", shard.clone()), ("state", state.to_string())];
                self.connections.get_or_create(&labels).inc_by(n as u64);
            }
            let waiting = self.waiting.get_or_create(&[("shard", shard)]);
            waiting.inc_by(counts.waiting as u64);
        }
        // Writing to a String cannot fail.
        let _ = encode_registry(page, &self.registry);
    }
}
