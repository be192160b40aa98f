//! Divides a server's `max_connections` among proxies and their workers.

use crate::config::PoolConfig;
use crate::process_state::Shared;
use catalog::Capability;
use shard::{InstanceHealth, PoolLimits};
use std::sync::atomic::Ordering;
use std::time::Duration;

/// Maximum statements that wait for one worker's pool.
const WAITERS_MAX: usize = 100_000;
/// Left for DBAs, replicas, schema changes and resharding: a tenth of `max_connections`, at least this many.
const RESERVED_PER_SERVER_MIN: usize = 16;
/// Left for each proxy's transaction recovery, health checks, deadlock detection and undo log purges.
const RESERVED_PER_PROXY: usize = 8;
/// Left for the connections that each worker keeps for consistent snapshots.
const RESERVED_PER_WORKER: usize = 2;
/// The workers' reserve never shrinks a worker's pool below this, or transactions would starve.
const WORKER_POOL_MIN: usize = 4;
/// Bounds of a derived pool size. More concurrent statements than the upper bound only slow a server down.
const DERIVED_MIN: usize = 8;
const DERIVED_MAX: usize = 1_000;
const COUNT_INTERVAL: Duration = Duration::from_secs(1);
/// A proxy without a heartbeat for longer than this loses its share to the others.
const SILENT_MS_MAX: u64 = 5_000;

/// Returns the number of connections from one proxy to one server.
fn pool_size(config: &PoolConfig, max_connections: usize, proxies: usize, workers: usize) -> usize {
    let reserved = (max_connections / 10).max(RESERVED_PER_SERVER_MIN);
    let share = |proxies: usize| {
        let share = max_connections.saturating_sub(reserved) / proxies.max(1);
        let available = share.saturating_sub(RESERVED_PER_PROXY);
        let spare = available.saturating_sub(WORKER_POOL_MIN * workers);
        (available - spare.min(RESERVED_PER_WORKER * workers)).max(DERIVED_MIN)
    };
    match config.connections_per_shard.size() {
        0 => share(proxies).min(DERIVED_MAX),
        fixed => fixed.min(share(1)),
    }
}

/// Returns one worker's share of a pool of `size` connections.
fn limits(config: &PoolConfig, size: usize, worker: usize, workers: usize) -> PoolLimits {
    let connections_max = (size / workers + usize::from(worker < size % workers)).max(1);
    let pipelines_max = match config.pipelines_per_profile {
        0 => 0,
        n => (connections_max / 2).max(n),
    };
    PoolLimits {
        connections_max,
        pipelines_reserved: config.pipelines_per_profile,
        pipelines_max,
        waiters_max: WAITERS_MAX,
        wait: config.wait_ms.millis(),
        slow_client: config.slow_client_ms.millis(),
    }
}

impl Shared {
    /// Returns the current limits of a worker's pool for an instance.
    pub(crate) fn pool_limits(
        &self,
        worker: usize,
        shard: catalog::ShardId,
        health: &InstanceHealth,
    ) -> PoolLimits {
        let catalog = self.meta.watch().borrow().clone();
        let server = health.detail();
        let mut max_connections = server.defaults.max_connections();
        // Every connection to a PostgreSQL shard has one to the dialect shard.
        if catalog
            .dialect_shard()
            .is_some_and(|dialect| dialect.id == catalog.describing_shard(shard))
        {
            max_connections /=
                1 + catalog.shards.len() - catalog.shards_with(Capability::NativeSql).len();
        }
        max_connections = server.engine.map_or(max_connections, |own| {
            own.max_connections.min(max_connections)
        });
        let size = pool_size(
            &self.pool,
            max_connections,
            self.proxies.load(Ordering::Relaxed),
            self.workers,
        );
        limits(&self.pool, size, worker, self.workers)
    }

    /// Polls the proxies that share the servers, for pool sizes and consistent snapshots; never returns. The
    /// last count stays while the metadata service is down.
    pub async fn count_proxies(&self) {
        loop {
            if let Ok(all) = self.meta.proxies().await {
                let serving = all.iter().filter(|p| {
                    !p.resharding_worker && p.silent_ms.is_none_or(|ms| ms <= SILENT_MS_MAX)
                });
                self.proxies.store(serving.count(), Ordering::Relaxed);
                supervisor::succeeded();
            }
            self.membership.refresh().await;
            tokio::time::sleep(COUNT_INTERVAL).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pools_leave_the_reserved_connections() {
        let config = PoolConfig::default();
        assert_eq!(
            [1, 2, 3, 4].map(|n| pool_size(&config, 151, n, 2)),
            [123, 55, 33, 21]
        );
        assert_eq!(
            [1, 4, 5, 64].map(|workers| pool_size(&config, 151, 4, workers)),
            [23, 17, 20, 25]
        );
        assert_eq!(
            [10, 1_000, 100_000].map(|max| pool_size(&config, max, 2, 2)),
            [8, 438, 1_000]
        );
        config.connections_per_shard.replace(200);
        assert_eq!(
            [151, 1_000].map(|max| pool_size(&config, max, 9, 2)),
            [123, 200]
        );
    }

    #[test]
    fn each_worker_gets_its_share() {
        let of = |size, pipelines_per_profile, worker, workers| {
            let config = PoolConfig {
                pipelines_per_profile,
                ..Default::default()
            };
            let l = limits(&config, size, worker, workers);
            (l.connections_max, l.pipelines_reserved, l.pipelines_max)
        };
        assert_eq!(of(65, 1, 0, 2), (33, 1, 16));
        assert_eq!(of(65, 0, 1, 2), (32, 0, 0));
        assert_eq!(of(8, 2, 63, 64), (1, 2, 2));
    }
}
