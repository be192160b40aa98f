//! Caches exact table definitions, for those in which a shard shows some characters as `?`. Fetching one
//! needs a connection outside the pools, so results are cached and concurrency is limited.

use super::definition_cache::DefinitionCache;
use catalog::ShardId;
use std::cell::RefCell;
use std::collections::HashMap;
use std::rc::Rc;
use std::time::Duration;
use tokio::sync::Semaphore;

/// Cache lifetime. DDL that bypasses the proxies and only swaps one such character for another changes
/// neither the epoch nor the shown text.
const AGE_MAX: Duration = Duration::from_secs(10);
/// Maximum concurrent connections from one worker to one shard for these queries.
const CONNECTIONS_MAX: usize = 4;

pub(crate) struct ExactDefinitions {
    /// The exact definitions, by the text that a shard shows.
    pub cache: DefinitionCache,
    permits: RefCell<HashMap<ShardId, Rc<Semaphore>>>,
}

impl Default for ExactDefinitions {
    fn default() -> Self {
        Self {
            cache: DefinitionCache::new(AGE_MAX),
            permits: RefCell::default(),
        }
    }
}

impl ExactDefinitions {
    /// Returns the semaphore that limits the connections querying this shard.
    pub(crate) fn permits(&self, shard: ShardId) -> Rc<Semaphore> {
        let mut permits = self.permits.borrow_mut();
        let new = || Rc::new(Semaphore::new(CONNECTIONS_MAX));
        permits.entry(shard).or_insert_with(new).clone()
    }
}
