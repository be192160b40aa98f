//! Repeats the checks of `instance add`, in a task of its own, so that a server that hangs delays no alert.

use super::config::AlertsConfig;
use crate::connection::CONCURRENT_SHARDS_MAX;
use crate::{Cluster, instances};
use admin_types::report::Finding;
use futures_util::{StreamExt, stream};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::task::JoinSet;

/// The interval between checks, in pending periods of an alert. A check costs a dozen statements.
const PENDING_PERIODS: u64 = 4;
const INTERVAL_S_MIN: u64 = 10;

/// The running check, and the result of the last.
#[derive(Default)]
pub(super) struct InstanceChecks {
    running: JoinSet<Vec<Finding>>,
    began: Option<Instant>,
    found: Vec<Finding>,
}

impl InstanceChecks {
    /// Returns one finding for each shard with an instance that would not be added. Never waits.
    pub(super) fn findings(&mut self, cluster: &Arc<Cluster>, config: &AlertsConfig) -> &[Finding] {
        if let Some(Ok(found)) = self.running.try_join_next() {
            self.found = found;
        }
        let periods = if self.found.is_empty() {
            PENDING_PERIODS
        } else {
            1
        };
        let interval =
            Duration::from_secs(INTERVAL_S_MIN.max(config.pending_period_s.get() * periods));
        let began = self.began.get_or_insert_with(Instant::now);
        if self.running.is_empty() && began.elapsed() >= interval {
            *began = Instant::now();
            self.running.spawn_local(check(cluster.clone()));
        }
        &self.found
    }
}

async fn check(cluster: Arc<Cluster>) -> Vec<Finding> {
    let catalog = cluster.catalog();
    stream::iter(catalog.shards.values().filter(|shard| shard.is_managed()))
        .map(|shard| instances::repeat_admission_checks(&cluster, shard))
        .buffered(CONCURRENT_SHARDS_MAX)
        .filter_map(std::future::ready)
        .collect()
        .await
}
