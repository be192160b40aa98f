//! The keys of range and list partitions, and the keys that two sharding functions place differently.

use super::{CompiledFunction, CompiledKind};
use crate::function::RangeBound;
use crate::key::KeyValue;
use crate::model::ShardId;
use std::collections::{BTreeMap, BTreeSet};

/// A set of sharding key values.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PartitionKeys {
    /// The keys from `low` up to, but excluding, `high`.
    Range {
        /// The inclusive lower bound; `None` starts at NULL.
        low: Option<Vec<RangeBound>>,
        /// The exclusive upper bound.
        high: Vec<RangeBound>,
    },
    /// The listed keys.
    In(Vec<Vec<KeyValue>>),
    /// All keys except the listed ones.
    NotIn(Vec<Vec<KeyValue>>),
}

/// Keys that leave their shard under a new sharding function.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MovedKeys {
    /// The keys.
    pub keys: PartitionKeys,
    /// Their shard under the old function.
    pub from: ShardId,
    /// Their shard under the new function; `None` if no partition accepts them.
    pub to: Option<ShardId>,
}

impl CompiledFunction {
    /// Returns the upper bound of the range partition at `index`.
    pub fn upper_bound(&self, index: usize) -> Option<&[RangeBound]> {
        match &self.kind {
            CompiledKind::Range { uppers } => uppers.get(index).map(Vec::as_slice),
            _ => None,
        }
    }

    /// Returns the keys of the range or list partition at `index`.
    pub fn keys_of(&self, index: usize) -> Option<PartitionKeys> {
        Some(match &self.kind {
            CompiledKind::Hash { .. } => return None,
            CompiledKind::Range { uppers } => PartitionKeys::Range {
                high: uppers.get(index)?.clone(),
                low: uppers[..index].last().cloned(),
            },
            CompiledKind::List { values, default } if *default == Some(index) => {
                PartitionKeys::NotIn(values.iter().map(|(key, _)| key.clone()).collect())
            }
            CompiledKind::List { values, .. } => {
                let own = values.iter().filter(|(_, of)| *of == index);
                PartitionKeys::In(own.map(|(key, _)| key.clone()).collect())
            }
        })
    }

    /// Returns the keys that have a shard under this range or list function, and another or none under
    /// `after`, a function of the same kind.
    pub fn moved_keys(&self, after: &CompiledFunction) -> Vec<MovedKeys> {
        let mut out = Vec::new();
        let mut add = |keys: PartitionKeys, (from, to): (Option<ShardId>, Option<ShardId>)| {
            if let Some(from) = from.filter(|from| Some(*from) != to) {
                out.push(MovedKeys { keys, from, to });
            }
        };
        match (&self.kind, &after.kind) {
            (CompiledKind::Range { uppers: old }, CompiledKind::Range { uppers: new }) => {
                let mut low = None;
                for high in BTreeSet::from_iter(old.iter().chain(new)) {
                    let from = self.shards.get(old.partition_point(|u| u < high));
                    let to = after.shards.get(new.partition_point(|u| u < high));
                    let low = low.replace(high.clone());
                    let high = high.clone();
                    add(
                        PartitionKeys::Range { low, high },
                        (from.copied(), to.copied()),
                    );
                }
            }
            (CompiledKind::List { values: old, .. }, CompiledKind::List { values: new, .. }) => {
                let listed = BTreeSet::from_iter(old.iter().chain(new).map(|(key, _)| key.clone()));
                let mut by_shards = BTreeMap::<_, Vec<_>>::new();
                for key in &listed {
                    let shards = (self.shard(key).ok(), after.shard(key).ok());
                    by_shards.entry(shards).or_default().push(key.clone());
                }
                for (shards, keys) in by_shards {
                    add(PartitionKeys::In(keys), shards);
                }
                let others = PartitionKeys::NotIn(Vec::from_iter(listed));
                add(others, (self.default_shard(), after.default_shard()));
            }
            _ => {}
        }
        out
    }

    fn default_shard(&self) -> Option<ShardId> {
        match &self.kind {
            CompiledKind::List { default, .. } => self.shards.get((*default)?).copied(),
            _ => None,
        }
    }
}
