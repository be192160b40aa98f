//! LRU cache of the statements prepared on one server connection, keyed by the worker's statement key.
//!
//! The caches of all connections and proxies count against the server's `max_prepared_stmt_count`. When that
//! is nearly reached, an eviction empties them; statements in use are prepared again on their next execution.

use hashbrown::HashMap;
use std::collections::VecDeque;

/// A worker's id for a (text, database, settings) triple, shared by all its sessions.
pub type StatementKey = u64;
/// Key of a statement that is prepared on every use; each one replaces the previous on its connection.
pub const ONCE: StatementKey = 0;

/// Bounded map from the worker's statement keys to the server's statement ids.
#[derive(Debug)]
pub struct PreparedStatements {
    ids: HashMap<StatementKey, (u32, u64)>,
    uses: VecDeque<(StatementKey, u64)>,
    clock: u64,
    max: usize,
    /// The last eviction applied to this cache.
    eviction: u64,
}

impl PreparedStatements {
    /// Creates a cache for at most `max` statements.
    pub fn new(max: usize) -> Self {
        Self {
            ids: HashMap::new(),
            uses: VecDeque::new(),
            clock: 0,
            eviction: 0,
            max: max.max(1),
        }
    }

    /// Returns the server's id of a cached statement.
    pub fn get(&mut self, key: StatementKey) -> Option<u32> {
        let (id, used) = self.ids.get_mut(&key)?;
        // Record only some uses, or the list would grow with every execution.
        self.clock += 1;
        if self.clock - *used > self.max as u64 {
            *used = self.clock;
            self.uses.push_back((key, self.clock));
        }
        Some(*id)
    }

    /// Caches a statement. Returns the id of an evicted or replaced statement, which the caller must close.
    pub fn put(&mut self, key: StatementKey, id: u32) -> Option<u32> {
        self.clock += 1;
        let old = self.ids.insert(key, (id, self.clock));
        self.uses.push_back((key, self.clock));
        if let Some((old, _)) = old {
            return Some(old);
        }
        while self.ids.len() > self.max {
            let (key, at) = self.uses.pop_front()?;
            if self.ids.get(&key).is_some_and(|(_, used)| *used == at) {
                return self.ids.remove(&key).map(|(id, _)| id);
            }
        }
        None
    }

    /// Empties the cache and returns all ids, which the caller must close.
    pub(crate) fn take_all(&mut self) -> Vec<u32> {
        self.uses.clear();
        self.ids.drain().map(|(_, (id, _))| id).collect()
    }

    /// Records the instance's eviction counter; returns true if it has changed.
    pub(crate) fn note_eviction(&mut self, eviction: u64) -> bool {
        std::mem::replace(&mut self.eviction, eviction) != eviction
    }

    /// Takes a statement out of the cache; the caller closes it.
    pub fn take(&mut self, key: StatementKey) -> Option<u32> {
        self.uses.retain(|(used, _)| *used != key);
        self.ids.remove(&key).map(|(id, _)| id)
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
        for _ in 0..10 {
            assert_eq!(p.get(1), Some(10));
        }
        assert_eq!(p.put(4, 40), Some(20));
        assert_eq!(p.get(2), None);
        assert_eq!(p.get(1), Some(10));
        assert_eq!(p.put(1, 11), Some(10));
        assert!(p.uses.len() < 20);
    }
}
