//! Caches the collation weights of non-ASCII sharding keys under folding collations, as reported by servers.
//!
//! Routing never queries a server. It records cache misses; the executor fetches their weights and routes
//! again. The offsets of named time zones are cached in the same way; see `time_zone`.

use std::cell::{Cell, RefCell};
use std::collections::{HashMap, HashSet};

/// The capacity in bytes of each of the two cache generations.
const GENERATION_BYTES_MAX: usize = 4 << 20;
/// The overhead of an entry in bytes, in addition to its string.
const ENTRY_BYTES: usize = 96;

/// The maximum number of misses recorded for one statement.
const MISSING_MAX: usize = 100_000;

/// A cache key: the collation name and the string.
pub type CollatedText = (Box<str>, Box<[u8]>);

/// The canonical form of a string, or the reason why it has none.
pub type CanonicalForm = Result<Box<[u8]>, &'static str>;

/// A worker's cache of the canonical forms of string keys.
#[derive(Debug, Default)]
pub struct TextKeyCache {
    young: RefCell<HashMap<CollatedText, CanonicalForm>>,
    old: RefCell<HashMap<CollatedText, CanonicalForm>>,
    /// The size of the young generation in bytes.
    bytes: Cell<usize>,
    missing: RefCell<HashSet<CollatedText>>,
}

impl TextKeyCache {
    /// The cached canonical form of a string. On a miss, records the string and returns `None`.
    pub fn find(&self, collation: &str, text: &[u8]) -> Option<CanonicalForm> {
        let key: CollatedText = (collation.into(), text.into());
        let known = self.young.borrow().get(&key).cloned();
        if known.is_some() {
            return known;
        }
        match self.old.borrow_mut().remove(&key) {
            Some(canonical) => {
                self.learn(key, canonical.clone());
                Some(canonical)
            }
            None => {
                let mut missing = self.missing.borrow_mut();
                if missing.len() < MISSING_MAX {
                    missing.insert(key);
                }
                None
            }
        }
    }

    /// Caches the canonical form that a server reported.
    pub fn learn(&self, key: CollatedText, canonical: CanonicalForm) {
        let bytes = ENTRY_BYTES + 2 * key.1.len();
        if self.bytes.get() + bytes > GENERATION_BYTES_MAX {
            self.old.replace(self.young.take());
            self.bytes.set(0);
        }
        self.bytes.set(self.bytes.get() + bytes);
        self.young.borrow_mut().insert(key, canonical);
    }

    /// True if any miss was recorded since the last [`Self::take_missing`].
    pub fn has_misses(&self) -> bool {
        !self.missing.borrow().is_empty()
    }

    /// Returns and clears the recorded misses.
    pub fn take_missing(&self) -> HashSet<CollatedText> {
        self.missing.take()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn misses_are_recorded_and_used_entries_stay_cached() {
        let keys = TextKeyCache::default();
        assert_eq!(keys.find("ci", b"x"), None);
        let missing = keys.take_missing();
        assert_eq!(missing.len(), 1);
        for key in missing {
            keys.learn(key, Ok(b"X"[..].into()));
        }
        let long = vec![b'a'; GENERATION_BYTES_MAX / 3];
        for n in 0..6u8 {
            keys.learn(("ci".into(), [&long[..], &[n]].concat().into()), Err("no"));
            assert_eq!(keys.find("ci", b"x"), Some(Ok(b"X"[..].into())), "{n}");
        }
        assert_eq!(keys.find("ci", &[&long[..], &[0]].concat()), None);
        assert_eq!(keys.take_missing().len(), 1);
        assert!(keys.take_missing().is_empty());
    }
}
