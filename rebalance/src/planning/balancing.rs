//! Balances a partition function across shards while moving as little data as possible.

use super::PlacementError;
use catalog::function::HashPartition;
use catalog::hash_layout::{partitions_of, slot_owners};
use catalog::hash_slot::SLOTS;
use catalog::{Function, ShardId};
use std::collections::BTreeMap;

/// Weight of each partition by name: rows, bytes or load.
pub type PartitionWeights = BTreeMap<String, u64>;

/// Returns `function` with its keys spread evenly over exactly these shards. RANGE and LIST partitions move
/// as a whole, according to their weight. Fails if `shards` is empty.
pub fn spread(
    function: &Function,
    shards: &[ShardId],
    weights: &PartitionWeights,
) -> Result<Function, PlacementError> {
    if shards.is_empty() {
        return Err(PlacementError::NoShards);
    }
    match function {
        Function::Hash(parts) => Ok(Function::Hash(spread_slots(parts, shards))),
        Function::Range(parts) => {
            let names = parts.iter().map(|p| (p.name.as_str(), p.shard));
            let assignments = spread_partitions(names, shards, weights);
            let mut parts = parts.clone();
            parts
                .iter_mut()
                .zip(assignments)
                .for_each(|(p, s)| p.shard = s);
            Ok(Function::Range(parts))
        }
        Function::List(parts) => {
            let names = parts.iter().map(|p| (p.name.as_str(), p.shard));
            let assignments = spread_partitions(names, shards, weights);
            let mut parts = parts.clone();
            parts
                .iter_mut()
                .zip(assignments)
                .for_each(|(p, s)| p.shard = s);
            Ok(Function::List(parts))
        }
    }
}

fn spread_slots(parts: &[HashPartition], shards: &[ShardId]) -> Vec<HashPartition> {
    let total = usize::from(SLOTS);
    let mut owners = slot_owners(parts);
    let mut has: BTreeMap<ShardId, usize> = shards.iter().map(|s| (*s, 0)).collect();
    for owner in &owners {
        if let Some(n) = has.get_mut(owner) {
            *n += 1;
        }
    }
    // The shards that already have the most slots keep the remainder of the division.
    let mut by_size: Vec<ShardId> = shards.to_vec();
    by_size.sort_by_key(|s| (std::cmp::Reverse(has[s]), *s));
    let share = |n: usize| total / shards.len() + usize::from(n < total % shards.len());
    let want: BTreeMap<ShardId, usize> =
        (0..).map(share).zip(by_size).map(|(n, s)| (s, n)).collect();
    let mut lacking: Vec<(ShardId, usize)> = want
        .iter()
        .map(|(s, n)| (*s, n.saturating_sub(has[s])))
        .filter(|(_, n)| *n > 0)
        .collect();
    // Take slots from the end, so that each shard's ranges stay contiguous.
    for owner in owners.iter_mut().rev() {
        let keeps = has.get(owner).is_some_and(|n| *n <= want[owner]);
        let Some((to, left)) = lacking.last_mut().filter(|_| !keeps) else {
            continue;
        };
        if let Some(n) = has.get_mut(owner) {
            *n -= 1;
        }
        *owner = *to;
        *left -= 1;
        if *left == 0 {
            lacking.pop();
        }
    }
    partitions_of(&owners)
}

fn spread_partitions<'p>(
    parts: impl Iterator<Item = (&'p str, ShardId)>,
    shards: &[ShardId],
    weights: &PartitionWeights,
) -> Vec<ShardId> {
    let parts: Vec<_> = parts.collect();
    // An empty partition has some weight too: it may be the next one to fill.
    let weight = |name: &str| weights.get(name).copied().unwrap_or(0).max(1);
    let mut assignments: Vec<ShardId> = parts.iter().map(|p| p.1).collect();
    let mut load: BTreeMap<ShardId, u64> = shards.iter().map(|s| (*s, 0)).collect();
    for (name, shard) in &parts {
        if let Some(l) = load.get_mut(shard) {
            *l += weight(name);
        }
    }
    let least =
        |load: &BTreeMap<ShardId, u64>| load.iter().min_by_key(|(_, l)| **l).map(|(s, _)| *s);
    // First place the partitions that must leave their shard, heaviest first.
    let mut displaced: Vec<usize> = (0..parts.len())
        .filter(|n| !load.contains_key(&assignments[*n]))
        .collect();
    displaced.sort_by_key(|n| std::cmp::Reverse(weight(parts[*n].0)));
    for n in displaced {
        if let Some(to) = least(&load) {
            assignments[n] = to;
            *load.entry(to).or_default() += weight(parts[n].0);
        }
    }
    // Then move the partition that best narrows the gap between the fullest and the emptiest shard, until no
    // move helps.
    for _ in 0..parts.len() {
        let fullest = load.iter().max_by_key(|(_, l)| **l).map(|(s, l)| (*s, *l));
        let (Some((from, most)), Some(to)) = (fullest, least(&load)) else {
            break;
        };
        let gap = most - load[&to];
        let here =
            (0..parts.len()).filter(|n| assignments[*n] == from && weight(parts[*n].0) < gap);
        let best = here.min_by_key(|n| gap.abs_diff(2 * weight(parts[*n].0)));
        let Some(best) = best else { break };
        assignments[best] = to;
        let moved = weight(parts[best].0);
        *load.entry(from).or_default() -= moved;
        *load.entry(to).or_default() += moved;
    }
    assignments
}

#[cfg(test)]
mod tests {
    use super::*;
    use catalog::BoundLiteral;
    use catalog::function::RangePartition;

    fn sizes(function: &Function) -> BTreeMap<u32, usize> {
        let Function::Hash(parts) = function else {
            panic!("{function:?}");
        };
        let mut from = 0;
        let mut out = BTreeMap::new();
        for p in parts {
            *out.entry(p.shard.0).or_default() += usize::from(p.upper_slot - from);
            from = p.upper_slot;
        }
        out
    }

    fn moved(before: &Function, after: &Function) -> usize {
        let owners = |f: &Function| -> Vec<u32> {
            let Function::Hash(parts) = f else {
                return Vec::new();
            };
            let mut out = Vec::new();
            parts
                .iter()
                .for_each(|p| out.resize(p.upper_slot.into(), p.shard.0));
            out
        };
        owners(before)
            .iter()
            .zip(owners(after))
            .filter(|(before, after)| **before != *after)
            .count()
    }

    #[test]
    fn the_fewest_slots_move() {
        let two = Function::even_hash(&[ShardId(1), ShardId(2)]);
        let four = spread(&two, &[1, 2, 3, 4].map(ShardId), &PartitionWeights::new()).unwrap();
        let quarter = usize::from(SLOTS) / 4;
        assert!(sizes(&four).values().all(|n| *n == quarter), "{four:?}");
        assert_eq!(moved(&two, &four), 2 * quarter);
        let back = spread(&four, &[1, 2].map(ShardId), &PartitionWeights::new()).unwrap();
        assert_eq!(moved(&four, &back), 2 * quarter);
        let three = spread(&four, &[1, 3, 4].map(ShardId), &PartitionWeights::new()).unwrap();
        assert_eq!(sizes(&three).values().sum::<usize>(), usize::from(SLOTS));
        assert_eq!(
            moved(&four, &three),
            quarter,
            "only the necessary slots move"
        );
        assert_eq!(
            spread(&three, &[1, 3, 4].map(ShardId), &PartitionWeights::new()),
            Ok(three)
        );
    }

    #[test]
    fn partitions_move_by_weight() {
        let part = |n: u32, shard: u32| RangePartition {
            name: format!("p{n}"),
            upper: vec![BoundLiteral::Number(n.to_string())],
            shard: ShardId(shard),
        };
        let function = Function::Range((1..=4).map(|n| part(n, 1)).collect());
        let weights = [("p1", 100), ("p2", 10), ("p3", 80), ("p4", 10)];
        let weights = weights
            .map(|(n, w)| (n.to_string(), w))
            .into_iter()
            .collect();
        let Ok(Function::Range(parts)) = spread(&function, &[1, 2].map(ShardId), &weights) else {
            panic!();
        };
        let on_two: u64 = parts
            .iter()
            .filter(|p| p.shard == ShardId(2))
            .map(|p| weights[&p.name])
            .sum();
        assert_eq!(on_two, 100);
        let all_away = spread(&function, &[ShardId(3)], &weights).unwrap();
        let Function::Range(parts) = all_away else {
            panic!()
        };
        assert!(parts.iter().all(|p| p.shard == ShardId(3)));
        assert!(spread(&function, &[], &weights).is_err());
    }
}
