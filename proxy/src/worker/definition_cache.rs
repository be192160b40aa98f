//! Caches table definitions for one catalog epoch.

use catalog::{ShardId, TableName};
use std::cell::RefCell;
use std::collections::HashMap;
use std::time::{Duration, Instant};

/// Maximum total size of the cached definitions and their keys.
const BYTES_MAX: usize = 4 << 20;

/// When a definition was requested. An entry expires with its catalog epoch, and with age.
#[derive(Debug, Clone, Copy)]
pub(crate) struct CacheTime {
    epoch: u64,
    instant: Instant,
}

impl CacheTime {
    pub(crate) fn now(epoch: u64) -> Self {
        Self {
            epoch,
            instant: Instant::now(),
        }
    }
}

/// Identifies a definition on a shard.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) struct DefinitionKey {
    pub shard: ShardId,
    pub name: TableName,
    /// Whatever else the definition depends on.
    pub text: String,
}

/// The cached definitions of one catalog epoch, each with the time it was requested.
#[derive(Default)]
struct Cache {
    epoch: u64,
    bytes: usize,
    all: HashMap<DefinitionKey, (Instant, String)>,
}

/// Table definitions that expire, because DDL that bypasses the proxies does not change the epoch.
pub(crate) struct DefinitionCache {
    age_max: Duration,
    cache: RefCell<Cache>,
}

impl DefinitionCache {
    pub(crate) fn new(age_max: Duration) -> Self {
        Self {
            age_max,
            cache: RefCell::default(),
        }
    }

    pub(crate) fn get(&self, key: &DefinitionKey, now: CacheTime) -> Option<String> {
        let cache = self.cache.borrow();
        let (requested_at, definition) = cache.all.get(key)?;
        (cache.epoch == now.epoch && now.instant.duration_since(*requested_at) < self.age_max)
            .then(|| definition.clone())
    }

    /// Caches a definition. The epoch and time must be taken before the shard was queried.
    pub(crate) fn insert(&self, key: DefinitionKey, requested: CacheTime, definition: &str) {
        let epoch = requested.epoch;
        let mut cache = self.cache.borrow_mut();
        let bytes = key.text.len() + definition.len();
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
        cache
            .all
            .insert(key, (requested.instant, definition.to_string()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const AGE_MAX: Duration = Duration::from_secs(10);

    fn shown(text: &str) -> DefinitionKey {
        DefinitionKey {
            shard: ShardId(1),
            name: TableName::new("d", "t"),
            text: text.to_string(),
        }
    }

    #[test]
    fn an_entry_is_valid_for_its_text_and_epoch_until_it_expires() {
        let known = DefinitionCache::new(AGE_MAX);
        let now = Instant::now();
        let at = |epoch, instant| CacheTime { epoch, instant };
        known.insert(shown("a?"), at(7, now), "a😀");
        assert_eq!(known.get(&shown("a?"), at(7, now)).as_deref(), Some("a😀"));
        assert_eq!(known.get(&shown("b?"), at(7, now)), None);
        assert_eq!(known.get(&shown("a?"), at(8, now)), None);
        assert_eq!(known.get(&shown("a?"), at(7, now + AGE_MAX)), None);
        known.insert(shown("a?"), at(8, now), "a😁");
        known.insert(shown("a?"), at(7, now), "late");
        assert_eq!(known.get(&shown("a?"), at(8, now)).as_deref(), Some("a😁"));
    }

    #[test]
    fn the_cache_takes_bounded_memory() {
        let known = DefinitionCache::new(AGE_MAX);
        let when = CacheTime::now(1);
        let half = "x".repeat(BYTES_MAX / 2);
        known.insert(shown("a"), when, &half);
        known.insert(shown("b"), when, &half);
        known.insert(shown("c"), when, &half.repeat(2));
        let kept = ["a", "b", "c"].map(|text| known.get(&shown(text), when).is_some());
        assert_eq!(kept, [false, true, false]);
    }
}
