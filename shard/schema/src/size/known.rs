//! Sizes of tables for whoever looks: servers are asked again when what is known is old.

use super::TableSizes;
use catalog::Catalog;
use shard::ShardMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::Mutex;

/// How long sizes are taken for true: a server opens all its tables to say them.
const KEPT: Duration = Duration::from_secs(30);

/// What the shards said last, and when.
#[derive(Debug, Default)]
pub struct KnownSizes(Mutex<Option<(Instant, Arc<TableSizes>)>>);

impl KnownSizes {
    /// The sizes. Who asks while others do waits for the same answer.
    pub async fn of(&self, shards: &ShardMap, catalog: &Catalog) -> Arc<TableSizes> {
        let mut known = self.0.lock().await;
        if let Some((at, sizes)) = &*known
            && at.elapsed() < KEPT
        {
            return sizes.clone();
        }
        let sizes = Arc::new(TableSizes::read(shards, catalog).await);
        *known = Some((Instant::now(), sizes.clone()));
        sizes
    }
}
