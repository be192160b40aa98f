//! Finds the shards that a new placement affects. Only their tables are copied.

use catalog::group::Bounds;
use catalog::hash_slot::SLOTS;
use catalog::{BoundLiteral, Catalog, FunctionKind, Placement, ShardId, Sharding};
use std::collections::BTreeSet;

/// Returns the shards whose rows differ between two placements of a table.
pub fn affected_shards(
    before: &Placement,
    after: &Placement,
    catalog: &Catalog,
) -> BTreeSet<ShardId> {
    if before == after {
        return BTreeSet::new();
    }
    if let (Placement::Sharded(b), Placement::Sharded(a)) = (before, after)
        && b.key == a.key
        && b.group.kind() == a.group.kind()
    {
        return match a.group.kind() {
            FunctionKind::Hash => of_slots(b, a),
            FunctionKind::Range => of_ranges(b, a),
            FunctionKind::List => of_lists(b, a),
        };
    }
    [before, after]
        .iter()
        .flat_map(|placement| catalog.shards_defining(placement))
        .collect()
}

/// Returns the shard of each hash slot.
fn owners(sharding: &Sharding) -> Vec<Option<ShardId>> {
    let mut out = vec![None; usize::from(SLOTS)];
    for p in sharding.group.partitions() {
        if let Bounds::Slots(ranges) = &p.bounds {
            for (from, to) in ranges {
                out[usize::from(*from)..usize::from(*to)].fill(Some(p.shard));
            }
        }
    }
    out
}

fn of_slots(before: &Sharding, after: &Sharding) -> BTreeSet<ShardId> {
    let before = owners(before);
    let after = owners(after);
    let moved = before.iter().zip(&after).filter(|(b, a)| b != a);
    moved.flat_map(|(b, a)| [*b, *a]).flatten().collect()
}

/// Returns (low, high, shard) for each range, merging adjacent ranges of one shard.
fn ranges(sharding: &Sharding) -> BTreeSet<(String, String, ShardId)> {
    let mut out: Vec<(String, String, ShardId)> = Vec::new();
    let mut low = String::new();
    for p in sharding.group.partitions() {
        let Bounds::Below(upper) = &p.bounds else {
            continue;
        };
        let high = format!("{upper:?}");
        match out.last_mut() {
            Some(last) if last.2 == p.shard => last.1.clone_from(&high),
            _ => out.push((low, high.clone(), p.shard)),
        }
        low = high;
    }
    out.into_iter().collect()
}

fn of_ranges(before: &Sharding, after: &Sharding) -> BTreeSet<ShardId> {
    let before = ranges(before);
    let after = ranges(after);
    let moved = before.symmetric_difference(&after);
    moved.map(|(_, _, shard)| *shard).collect()
}

fn of_lists(before: &Sharding, after: &Sharding) -> BTreeSet<ShardId> {
    type Values = Vec<(Vec<BoundLiteral>, ShardId)>;
    let read = |s: &Sharding| -> (Values, Option<ShardId>) {
        let mut values = Vec::new();
        let mut default = None;
        for p in s.group.partitions() {
            match &p.bounds {
                Bounds::Values(list) => values.extend(list.iter().map(|v| (v.clone(), p.shard))),
                _ => default = Some(p.shard),
            }
        }
        (values, default)
    };
    let (old, old_default) = read(before);
    let (new, new_default) = read(after);
    let owner = |values: &Values, default: Option<ShardId>, v: &Vec<BoundLiteral>| {
        let found = values.iter().find(|(known, _)| known == v);
        found.map(|(_, shard)| *shard).or(default)
    };
    let mut out = BTreeSet::new();
    let named = old.iter().chain(&new).map(|(v, _)| v);
    let owners = named.map(|v| (owner(&old, old_default, v), owner(&new, new_default, v)));
    for (b, a) in owners.chain([(old_default, new_default)]) {
        if a != b {
            out.extend([a, b].into_iter().flatten());
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;
    use catalog::function::{HashPartition, ListPartition, RangePartition};
    use catalog::{Function, GroupId, KeyColumn, KeyType};

    fn placed(function: Function) -> Placement {
        let key = vec![KeyColumn {
            name: "k".into(),
            kind: KeyType::Integer { min: 0, max: 999 },
        }];
        Placement::Sharded(Box::new(Sharding::new(key, function, GroupId(1)).unwrap()))
    }

    fn range(parts: &[(&str, u32)]) -> Placement {
        let part = |(upper, shard): &(&str, u32)| RangePartition {
            name: format!("p{upper}"),
            upper: vec![BoundLiteral::Number(upper.to_string())],
            shard: ShardId(*shard),
        };
        placed(Function::Range(parts.iter().map(part).collect()))
    }

    fn list(parts: &[(&str, u32)]) -> Placement {
        let part = |(value, shard): &(&str, u32)| ListPartition {
            name: format!("p{value}"),
            values: (*value != "rest").then(|| vec![vec![BoundLiteral::Number(value.to_string())]]),
            shard: ShardId(*shard),
        };
        placed(Function::List(parts.iter().map(part).collect()))
    }

    fn of(before: &Placement, after: &Placement) -> Vec<u32> {
        let add = |catalog: Catalog, port: u16| {
            let name = format!("s{port}");
            let host = "db".to_string();
            catalog
                .apply(&catalog::Command::PutShard { name, host, port })
                .unwrap()
        };
        affected_shards(before, after, &(1..=4).fold(Catalog::default(), add))
            .iter()
            .map(|s| s.0)
            .collect()
    }

    #[test]
    fn shards_whose_rows_stay_are_left_alone() {
        let before = range(&[("10", 1), ("20", 2), ("30", 3)]);
        assert_eq!(
            of(&before, &range(&[("10", 1), ("20", 4), ("30", 3)])),
            [2, 4]
        );
        let split = range(&[("5", 1), ("10", 1), ("20", 2), ("30", 3)]);
        assert!(of(&before, &split).is_empty(), "nothing moves");
        let before = list(&[("1", 1), ("2", 2), ("rest", 3)]);
        assert_eq!(
            of(&before, &list(&[("1", 1), ("2", 4), ("rest", 3)])),
            [2, 4]
        );
        let hot = list(&[("1", 1), ("2", 2), ("7", 4), ("rest", 3)]);
        assert_eq!(of(&before, &hot), [3, 4]);
    }

    #[test]
    fn slots_are_compared_one_by_one() {
        let hash = |parts: &[(u16, u32)]| {
            let part = |(upper_slot, shard): &(u16, u32)| HashPartition {
                upper_slot: *upper_slot,
                shard: ShardId(*shard),
            };
            placed(Function::Hash(parts.iter().map(part).collect()))
        };
        let before = hash(&[(100, 1), (200, 2), (SLOTS, 3)]);
        let after = hash(&[(100, 1), (150, 2), (200, 4), (SLOTS, 3)]);
        assert_eq!(of(&before, &after), [2, 4]);
        assert_eq!(of(&before, &range(&[("10", 1)])), [1, 2, 3, 4]);
        assert_eq!(
            of(
                &Placement::Single(ShardId(2)),
                &Placement::Single(ShardId(3))
            ),
            [2, 3]
        );
    }
}
