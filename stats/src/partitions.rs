//! Load per partition, which indicates which partitions are worth moving.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Maximum partitions tracked per worker; further ones are ignored.
const PARTITIONS_MAX: usize = 10_000;

/// Identifies a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct PartitionKey {
    /// Table group id.
    pub group: u64,
    /// Partition number within the table group.
    pub partition: u32,
}

/// Load on a partition, estimated from a sample of statements.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionLoad {
    /// Read statements.
    pub reads: u64,
    /// Write statements.
    pub writes: u64,
    /// Rows sent or affected.
    pub rows: u64,
}

impl PartitionLoad {
    /// Adds the load from another worker or proxy.
    pub fn merge(&mut self, other: &PartitionLoad) {
        self.reads += other.reads;
        self.writes += other.writes;
        self.rows += other.rows;
    }
}

/// The load by partition.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionTable(BTreeMap<PartitionKey, PartitionLoad>);

impl PartitionTable {
    /// Counts a sampled statement, which represents `weight` statements, for each of `keys`.
    pub fn add(&mut self, keys: &[PartitionKey], weight: u64, writes: bool, rows: u64) {
        let each = rows / keys.len().max(1) as u64;
        let load = PartitionLoad {
            reads: if writes { 0 } else { weight },
            writes: if writes { weight } else { 0 },
            rows: each * weight,
        };
        keys.iter().for_each(|key| self.put(*key, &load));
    }

    fn put(&mut self, key: PartitionKey, load: &PartitionLoad) {
        if self.0.len() < PARTITIONS_MAX || self.0.contains_key(&key) {
            self.0.entry(key).or_default().merge(load);
        }
    }

    /// Adds the load of another table.
    pub fn merge(&mut self, other: &PartitionTable) {
        other.0.iter().for_each(|(key, load)| self.put(*key, load));
    }

    /// The load of every tracked partition.
    pub fn all(&self) -> Vec<(PartitionKey, PartitionLoad)> {
        self.0.iter().map(|(k, l)| (*k, *l)).collect()
    }
}

/// Merges the partition load of several workers or proxies.
pub fn merge_partitions(
    parts: impl IntoIterator<Item = Vec<(PartitionKey, PartitionLoad)>>,
) -> BTreeMap<PartitionKey, PartitionLoad> {
    let mut sum: BTreeMap<PartitionKey, PartitionLoad> = BTreeMap::new();
    for (key, load) in parts.into_iter().flatten() {
        sum.entry(key).or_default().merge(&load);
    }
    sum
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_statement_counts_for_each_partition_that_it_uses() {
        let key = |partition| PartitionKey {
            group: 1,
            partition,
        };
        let mut table = PartitionTable::default();
        table.add(&[key(0), key(1)], 32, false, 10);
        table.add(&[key(1)], 32, true, 1);
        let sum = merge_partitions([table.all(), table.all()]);
        let expected = PartitionLoad {
            reads: 64,
            writes: 64,
            rows: 2 * 32 * (5 + 1),
        };
        assert_eq!(sum[&key(1)], expected);
        assert_eq!(sum[&key(0)].writes, 0);
    }
}
