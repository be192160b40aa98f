//! Snapshots of the workers' pool counts, readable from other threads.

use shard::PoolCounts;
use std::sync::{Mutex, PoisonError};

/// Each worker's pool counts by shard. Workers publish them periodically, because no other thread may access
/// their pools.
#[derive(Debug)]
pub(crate) struct PublishedPools(Vec<Mutex<Vec<(String, PoolCounts)>>>);

impl PublishedPools {
    pub(crate) fn new(workers: usize) -> Self {
        Self((0..workers).map(|_| Mutex::default()).collect())
    }

    pub(crate) fn publish(&self, worker: usize, pools: Vec<(String, PoolCounts)>) {
        if let Some(published) = self.0.get(worker) {
            *published.lock().unwrap_or_else(PoisonError::into_inner) = pools;
        }
    }

    pub(crate) fn all(&self) -> Vec<(String, PoolCounts)> {
        let of = |w: &Mutex<Vec<_>>| w.lock().unwrap_or_else(PoisonError::into_inner).clone();
        self.0.iter().flat_map(of).collect()
    }
}
