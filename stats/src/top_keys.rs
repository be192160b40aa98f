//! The busiest sharding keys of each table. An evicted key loses its count, so shares err on the low side.

use crate::digest::DigestId;
use crate::formatting::percent;
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// Further tables are ignored.
const TABLES_MAX: usize = 256;
/// Keys that compete for the top; more cause an eviction.
const CANDIDATES_MAX: usize = 64;
/// Keys that survive an eviction.
const KEYS_MAX: usize = 8;
const DIGESTS_MAX: usize = 4;
/// A key with fewer samples or statements is never hot.
const HOT_SAMPLES_MIN: u64 = 10;
const HOT_STATEMENTS_MIN: u64 = 100;

/// The estimated load of one key.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyLoad {
    /// The key, which is a literal.
    pub value: String,
    /// Its hash slot, which tells whether two spellings are one key.
    pub slot: u16,
    /// The id of its shard.
    pub shard: u32,
    /// The samples behind the estimates.
    pub samples: u64,
    /// Statements.
    pub statements: u64,
    /// Their total time, in microseconds.
    pub time_us: u64,
    /// The first few of their digests.
    pub digests: BTreeSet<DigestId>,
}

/// The reads or the writes of one table.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopKeys {
    /// All statements, with or without a key.
    pub statements: u64,
    /// Their total time, in microseconds.
    pub time_us: u64,
    /// The statements with a key, by shard id.
    pub shards: BTreeMap<u32, u64>,
    /// The busiest keys.
    pub keys: Vec<KeyLoad>,
}

impl TopKeys {
    /// Adds a sample, or the counts of another worker, minute or proxy.
    pub fn merge(&mut self, other: &TopKeys) {
        self.statements += other.statements;
        self.time_us += other.time_us;
        for (shard, statements) in &other.shards {
            *self.shards.entry(*shard).or_default() += statements;
        }
        for key in &other.keys {
            let mut in_slot = self.keys.iter_mut().filter(|k| k.slot == key.slot);
            let Some(known) = in_slot.find(|k| k.value.eq_ignore_ascii_case(&key.value)) else {
                self.keys.push(key.clone());
                continue;
            };
            known.samples += key.samples;
            known.statements += key.statements;
            known.time_us += key.time_us;
            let room = DIGESTS_MAX.saturating_sub(known.digests.len());
            known.digests.extend(key.digests.iter().take(room));
        }
        if self.keys.len() > CANDIDATES_MAX {
            self.evict();
        }
    }

    fn evict(&mut self) {
        let mut keys = std::mem::take(&mut self.keys);
        keys.sort_by_cached_key(|key| Reverse((self.share(key), key.statements)));
        self.keys.extend(keys.into_iter().take(KEYS_MAX));
    }

    /// The larger of a key's shares of the statements and of the time, in percent.
    pub fn share(&self, key: &KeyLoad) -> u64 {
        percent(key.statements, self.statements).max(percent(key.time_us, self.time_us))
    }

    /// True if a key has twice an even share: from two thirds among three keys down to a quarter among many.
    pub fn is_hot(&self, key: &KeyLoad) -> bool {
        let is_known = key.samples >= HOT_SAMPLES_MIN && key.statements >= HOT_STATEMENTS_MIN;
        let competitors = self.keys.len().clamp(3, KEYS_MAX) as u64;
        let hot_percent = 200_u64.div_ceil(competitors);
        is_known && self.share(key) >= hot_percent
    }
}

/// The reads and the writes of each table, by [`TableKeys::name`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableKeys(pub BTreeMap<String, [TopKeys; 2]>);

impl TableKeys {
    /// Names a table with its group, so that counts from before a cutover are not used after it.
    pub fn name(group: u64, table: &impl std::fmt::Display) -> String {
        format!("{group} {table}")
    }

    /// Adds reads or writes of a table.
    pub fn add(&mut self, name: String, is_write: bool, top: &TopKeys) {
        if self.0.len() < TABLES_MAX || self.0.contains_key(&name) {
            self.0.entry(name).or_default()[usize::from(is_write)].merge(top);
        }
    }

    /// Adds the counts of another worker, minute or proxy.
    pub fn merge(&mut self, other: &TableKeys) {
        for (name, [reads, writes]) in &other.0 {
            self.add(name.clone(), false, reads);
            self.add(name.clone(), true, writes);
        }
    }

    /// Retains only the top keys, the busiest first.
    pub fn evict(&mut self) {
        self.0.values_mut().flatten().for_each(TopKeys::evict);
    }

    /// The largest share of a hot key, in percent; 0 if there is none.
    pub fn hottest_share(&self) -> u64 {
        let shares = self.0.values().flatten().flat_map(|top| {
            let hot = top.keys.iter().filter(|key| top.is_hot(key));
            hot.map(|key| top.share(key))
        });
        shares.max().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_frequent_key_and_a_slow_key_survive_a_flood_of_others() {
        let mut top = TopKeys::default();
        for n in 10..20_000 {
            let id = match n % 100 {
                0 => 1,
                1..40 => 2,
                _ => n,
            };
            let key = KeyLoad {
                value: id.to_string(),
                samples: 1,
                statements: 1,
                time_us: if id == 1 { 1_000 } else { 1 },
                ..Default::default()
            };
            top.merge(&TopKeys {
                statements: 1,
                time_us: key.time_us,
                keys: vec![key],
                ..Default::default()
            });
            assert!(top.keys.len() <= CANDIDATES_MAX);
        }
        let hot = top.keys.iter().filter(|key| top.is_hot(key));
        assert_eq!(
            Vec::from_iter(hot.map(|key| key.value.as_str())),
            ["1", "2"]
        );
    }
}
