//! The plan cache: keyed by digest, bounded in bytes, with LRU eviction.

use lru::LruCache;
use std::rc::Rc;

/// A cache with byte-string keys. Lookups do not allocate.
#[derive(Debug)]
pub struct PlanCache<V> {
    /// Each value with the bytes that its entry counts for. Bounded by `bytes_max`, not by a count.
    entries: LruCache<Box<[u8]>, (Rc<V>, usize)>,
    bytes: usize,
    bytes_max: usize,
    /// Number of cache hits.
    pub hits: u64,
    /// Number of cache misses.
    pub misses: u64,
}

impl<V> PlanCache<V> {
    /// Creates an empty cache of at most `bytes_max` bytes, counting keys and the callers' size estimates of
    /// values.
    pub fn new(bytes_max: usize) -> Self {
        Self {
            entries: LruCache::unbounded(),
            bytes: 0,
            bytes_max,
            hits: 0,
            misses: 0,
        }
    }

    /// Looks up `key`, marks it as recently used and counts the hit or miss.
    pub fn get(&mut self, key: &[u8]) -> Option<Rc<V>> {
        let found = self.entries.get(key).map(|(v, _)| v.clone());
        match found {
            Some(_) => self.hits += 1,
            None => self.misses += 1,
        }
        found
    }

    /// Inserts a value of about `bytes` bytes, excluding its key. An entry larger than an eighth of the cache
    /// is not stored.
    pub fn put(&mut self, key: &[u8], value: Rc<V>, bytes: usize) {
        let bytes = bytes + 2 * key.len() + 128;
        if bytes > self.bytes_max / 8 || self.entries.contains(key) {
            return;
        }
        self.bytes += bytes;
        self.entries.put(key.into(), (value, bytes));
        while self.bytes > self.bytes_max
            && let Some((_, (_, freed))) = self.entries.pop_lru()
        {
            self.bytes -= freed;
        }
    }

    /// Removes all entries. Called when the catalog changes.
    pub fn clear(&mut self) {
        self.entries.clear();
        self.bytes = 0;
    }

    /// The number of entries and their total size in bytes.
    pub fn size(&self) -> (usize, usize) {
        (self.entries.len(), self.bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stays_within_size_limit() {
        let mut c = PlanCache::new(10_000);
        for i in 0..1000u32 {
            c.put(&i.to_le_bytes(), Rc::new(i), 100);
        }
        assert!(c.size().1 <= 10_000 && c.size().0 > 10);
        assert_eq!(c.get(&999u32.to_le_bytes()).as_deref(), Some(&999));
        assert_eq!(c.get(&0u32.to_le_bytes()), None);
        c.put(b"big", Rc::new(1), 9_000);
        assert!(c.get(b"big").is_none());
    }

    #[test]
    fn a_hot_plan_survives_a_flood_of_one_off_statements() {
        let mut c = PlanCache::new(10_000);
        c.put(b"hot", Rc::new(7), 100);
        for i in 0..1000u32 {
            c.put(&i.to_le_bytes(), Rc::new(i), 100);
            if i % 10 == 0 {
                assert_eq!(c.get(b"hot").as_deref(), Some(&7), "after {i}");
            }
        }
        assert_eq!(c.get(&0u32.to_le_bytes()), None);
    }
}
