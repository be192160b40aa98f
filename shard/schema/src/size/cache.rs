//! A cache of table sizes that is refreshed on demand when it has expired.

use super::TableSizes;
use catalog::Catalog;
use shard::ShardMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::Mutex;

/// How long sizes are cached. Reading them makes a server open all its tables.
const TTL: Duration = Duration::from_secs(30);

/// The most recent table sizes and the time at which they were read.
#[derive(Debug, Default)]
pub struct SizeCache(Mutex<Option<(Instant, Arc<TableSizes>)>>);

impl SizeCache {
    /// Returns the sizes, reading them if the cache has expired. Concurrent callers share one read.
    pub async fn of(&self, shards: &ShardMap, catalog: &Catalog) -> Arc<TableSizes> {
        let mut cached = self.0.lock().await;
        if let Some((at, sizes)) = &*cached
            && at.elapsed() < TTL
        {
            return sizes.clone();
        }
        let sizes = Arc::new(TableSizes::read(shards, catalog).await);
        *cached = Some((Instant::now(), sizes.clone()));
        sizes
    }
}
