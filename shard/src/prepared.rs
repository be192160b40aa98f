//! LRU cache of the statements prepared on one server connection, keyed by the worker's statement key.
//!
//! The caches of all connections and proxies count against the server's `max_prepared_stmt_count`. When that
//! is nearly reached, an eviction empties them; statements in use are prepared again on their next execution.

use lru::LruCache;
use std::num::NonZeroUsize;

/// A worker's id for a (text, database, settings) triple, shared by all its sessions.
pub type StatementKey = u64;
/// Key of a statement that is prepared on every use; each one replaces the previous on its connection.
pub const ONCE: StatementKey = 0;

/// Bounded map from the worker's statement keys to the server's statement ids.
#[derive(Debug)]
pub struct PreparedStatements {
    ids: LruCache<StatementKey, u32>,
    /// The last eviction applied to this cache.
    eviction: u64,
}

impl PreparedStatements {
    /// Creates a cache for at most `max` statements.
    pub fn new(max: usize) -> Self {
        Self {
            // Most connections never prepare a statement, so no table is allocated in advance.
            ids: LruCache::sparse(NonZeroUsize::new(max).unwrap_or(NonZeroUsize::MIN)),
            eviction: 0,
        }
    }

    /// Returns the server's id of a cached statement.
    pub fn get(&mut self, key: StatementKey) -> Option<u32> {
        self.ids.get(&key).copied()
    }

    /// Caches a statement. Returns the id of an evicted or replaced statement, which the caller must close.
    pub fn put(&mut self, key: StatementKey, id: u32) -> Option<u32> {
        self.ids.push(key, id).map(|(_, old)| old)
    }

    /// Empties the cache and returns all ids, which the caller must close.
    pub(crate) fn take_all(&mut self) -> Vec<u32> {
        std::iter::from_fn(|| self.ids.pop_lru().map(|(_, id)| id)).collect()
    }

    /// Records the instance's eviction counter; returns true if it has changed.
    pub(crate) fn note_eviction(&mut self, eviction: u64) -> bool {
        std::mem::replace(&mut self.eviction, eviction) != eviction
    }

    /// Takes a statement out of the cache; the caller closes it.
    pub fn take(&mut self, key: StatementKey) -> Option<u32> {
        self.ids.pop(&key)
    }

    /// Returns the number of cached statements.
    pub fn len(&self) -> usize {
        self.ids.len()
    }

    /// Returns true if the cache is empty.
    pub fn is_empty(&self) -> bool {
        self.ids.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn least_recently_used_is_evicted() {
        let mut p = PreparedStatements::new(3);
        for k in 1..=3 {
            assert_eq!(p.put(k, k as u32 * 10), None);
        }
        assert_eq!(p.get(1), Some(10));
        assert_eq!(p.put(4, 40), Some(20));
        assert_eq!(p.get(2), None);
        assert_eq!(p.get(1), Some(10));
        assert_eq!(p.put(1, 11), Some(10));
        assert_eq!(p.take(3), Some(30));
        assert_eq!(p.take_all(), [40, 11]);
        assert!(p.is_empty());
    }
}
