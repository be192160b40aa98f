//! Splits the hash slots of a shard, and chooses the slots of a new table that names no shards.

use crate::function::HashPartition;
use crate::{Catalog, Function, FunctionKind, ShardId};

/// Returns the shard of each slot.
pub fn slot_owners(parts: &[HashPartition]) -> Vec<ShardId> {
    let mut owners = Vec::new();
    for part in parts {
        owners.resize(usize::from(part.upper_slot), part.shard);
    }
    owners
}

/// Returns the partitions that give each slot to its owner.
pub fn partitions_of(owners: &[ShardId]) -> Vec<HashPartition> {
    let mut upper_slot = 0;
    let partition = |run: &[ShardId]| {
        upper_slot += run.len() as u16;
        HashPartition {
            upper_slot,
            shard: run[0],
        }
    };
    owners.chunk_by(|a, b| a == b).map(partition).collect()
}

/// Returns the partitions with the upper half of the slots of `from` on `to`.
pub fn split_shard(parts: &[HashPartition], from: ShardId, to: ShardId) -> Vec<HashPartition> {
    let mut owners = slot_owners(parts);
    let half = owners.iter().filter(|owner| **owner == from).count() / 2;
    let own = owners.iter_mut().rev().filter(|owner| **owner == from);
    own.take(half).for_each(|owner| *owner = to);
    partitions_of(&owners)
}

/// Returns true if the partitions result from an even layout by splits onto newer shards.
fn is_split_from_even(mut parts: Vec<HashPartition>) -> bool {
    loop {
        let mut shards = Vec::from_iter(parts.iter().map(|part| part.shard));
        shards.sort_unstable();
        if Function::even_hash(&shards) == Function::Hash(parts.clone()) {
            return true;
        }
        let width = |n: usize| {
            parts[n].upper_slot
                - n.checked_sub(1)
                    .map_or(0, |before| parts[before].upper_slot)
        };
        let is_upper_half = |n: &usize| {
            parts[*n].shard > parts[n - 1].shard && width(*n).abs_diff(width(n - 1)) <= 1
        };
        let halves = (1..parts.len()).filter(is_upper_half);
        let Some(newest) = halves.max_by_key(|n| parts[*n].shard) else {
            return false;
        };
        parts[newest - 1].upper_slot = parts.remove(newest).upper_slot;
    }
}

impl Catalog {
    /// Returns the function of a new HASH table that names no shards. It is even over the open shards, unless
    /// most such tables have been split: the new one is then colocated with those.
    pub fn default_hash(&self) -> Function {
        let open = Vec::from_iter(self.open_shards());
        let even = Function::even_hash(&open);
        let candidates = self.groups.values().filter_map(|group| {
            let covers = group.kind() == FunctionKind::Hash
                && group.shards() == open
                && group.partitions().len() == open.len();
            match covers.then(|| group.function())? {
                Function::Hash(parts) if is_split_from_even(parts.clone()) => {
                    Some((group.id, Function::Hash(parts)))
                }
                _ => None,
            }
        });
        let candidates = Vec::from_iter(candidates);
        if candidates.iter().all(|(_, function)| *function == even) {
            return even;
        }
        let groups = self
            .tables
            .values()
            .filter_map(|table| Some(table.sharding()?.group.id));
        let largest = candidates
            .into_iter()
            .max_by_key(|(id, _)| groups.clone().filter(|group| group == id).count());
        largest.map_or(even, |(_, function)| function)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn even(shards: &[u32]) -> Vec<HashPartition> {
        match Function::even_hash(&Vec::from_iter(shards.iter().copied().map(ShardId))) {
            Function::Hash(parts) => parts,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn repeated_splits_are_recognized_and_other_layouts_are_not() {
        let mut parts = even(&[1, 2, 3]);
        for (from, to) in [(1, 4), (3, 5), (2, 6), (4, 7), (1, 8)] {
            let before = slot_owners(&parts);
            parts = split_shard(&parts, ShardId(from), ShardId(to));
            let mut both = before.into_iter().zip(slot_owners(&parts));
            assert!(both.all(|(old, new)| old == new || (old.0, new.0) == (from, to)));
            assert!(is_split_from_even(parts.clone()), "{parts:?}");
        }
        assert!(!is_split_from_even(even(&[2, 1])));
        assert!(!is_split_from_even(even(&[1, 3, 2])));
    }
}
