//! Caches exact table definitions, for those in which a shard shows some characters as `?`. Fetching one
//! needs a connection outside the pools, so results are cached and concurrency is limited.

use catalog::{ShardId, TableName};
use std::cell::RefCell;
use std::collections::HashMap;
use std::rc::Rc;
use std::time::{Duration, Instant};
use tokio::sync::Semaphore;

/// Maximum total size of the cached definitions, counting both the shown and the exact text.
const BYTES_MAX: usize = 4 << 20;
/// Cache lifetime. DDL that bypasses the proxies and only swaps one such character for another changes
/// neither the epoch nor the shown text.
const AGE_MAX: Duration = Duration::from_secs(10);
/// Maximum concurrent connections from one worker to one shard for these queries.
const CONNECTIONS_MAX: usize = 4;

/// A table definition as a shard shows it.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) struct ShownDefinition {
    pub shard: ShardId,
    pub name: TableName,
    pub text: String,
}

/// The cached definitions of one catalog epoch, each with the time it was requested.
#[derive(Default)]
struct Cache {
    epoch: u64,
    bytes: usize,
    all: HashMap<ShownDefinition, (Instant, String)>,
}

#[derive(Default)]
pub(crate) struct ExactDefinitions {
    cache: RefCell<Cache>,
    permits: RefCell<HashMap<ShardId, Rc<Semaphore>>>,
}

impl ExactDefinitions {
    pub(crate) fn get(
        &self,
        shown: &ShownDefinition,
        (epoch, now): (u64, Instant),
    ) -> Option<String> {
        let cache = self.cache.borrow();
        let (requested_at, exact) = cache.all.get(shown)?;
        (cache.epoch == epoch && now.duration_since(*requested_at) < AGE_MAX).then(|| exact.clone())
    }

    /// Caches a definition. The epoch and time must be taken before the shard was queried.
    pub(crate) fn insert(
        &self,
        shown: ShownDefinition,
        (epoch, requested_at): (u64, Instant),
        exact: &str,
    ) {
        let mut cache = self.cache.borrow_mut();
        let bytes = shown.text.len() + exact.len();
        if epoch < cache.epoch || bytes > BYTES_MAX {
            return;
        }
        if epoch > cache.epoch || cache.bytes + bytes > BYTES_MAX {
            *cache = Cache {
                epoch,
                ..Cache::default()
            };
        }
        cache.bytes += bytes;
        cache.all.insert(shown, (requested_at, exact.to_string()));
    }

    /// Repermits the semaphore that limits the connections querying this shard.
    pub(crate) fn permits(&self, shard: ShardId) -> Rc<Semaphore> {
        let mut permits = self.permits.borrow_mut();
        let new = || Rc::new(Semaphore::new(CONNECTIONS_MAX));
        permits.entry(shard).or_insert_with(new).clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(text: &str) -> ShownDefinition {
        ShownDefinition {
            shard: ShardId(1),
            name: TableName::new("d", "t"),
            text: text.to_string(),
        }
    }

    #[test]
    fn an_entry_is_valid_for_its_text_and_epoch_until_it_expires() {
        let (known, now) = (ExactDefinitions::default(), Instant::now());
        known.insert(shown("a?"), (7, now), "a😀");
        assert_eq!(known.get(&shown("a?"), (7, now)).as_deref(), Some("a😀"));
        assert_eq!(known.get(&shown("b?"), (7, now)), None);
        assert_eq!(known.get(&shown("a?"), (8, now)), None);
        assert_eq!(known.get(&shown("a?"), (7, now + AGE_MAX)), None);
        known.insert(shown("a?"), (8, now), "a😁");
        known.insert(shown("a?"), (7, now), "late");
        assert_eq!(known.get(&shown("a?"), (8, now)).as_deref(), Some("a😁"));
    }

    #[test]
    fn the_cache_takes_bounded_memory() {
        let (known, when) = (ExactDefinitions::default(), (1, Instant::now()));
        let half = "x".repeat(BYTES_MAX / 2);
        known.insert(shown("a"), when, &half);
        known.insert(shown("b"), when, &half);
        known.insert(shown("c"), when, &half.repeat(2));
        let kept = ["a", "b", "c"].map(|text| known.get(&shown(text), when).is_some());
        assert_eq!(kept, [false, true, false]);
    }
}
