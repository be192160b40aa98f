//! Reassigns a single sharding key or a range of hash slots to a chosen shard, for example to isolate a large
//! tenant.

use super::PlacementError;
use catalog::function::{HashPartition, ListPartition, RangePartition};
use catalog::hash_slot::SLOTS;
use catalog::{BoundLiteral, Function, KeyType, KeyValue, ShardId, Sharding};
use std::ops::{Range, RangeInclusive};

/// Returns the partition function with one key moved to shard `to`, and a message suffix that says which
/// other keys move with it. Fails if the key is invalid or its partition cannot be split there.
pub fn with_key_on(
    sharding: &Sharding,
    values: &[BoundLiteral],
    to: ShardId,
) -> Result<(Function, String), PlacementError> {
    let compiled = sharding.group.compiled();
    let key = compiled.key(values)?;
    for (value, column) in key.iter().zip(&sharding.key) {
        if let (KeyValue::Number(n), KeyType::Integer { min, max }) = (value, &column.kind)
            && !(min..=max).contains(&n)
        {
            return Err(PlacementError::OutOfRange(column.name.clone(), *n));
        }
    }
    let at = compiled
        .partition(&key)
        .map_err(PlacementError::NoPartition)?;
    match sharding.group.function() {
        Function::Hash(parts) => {
            let slot = compiled.slot(&key);
            let note = format!(", with all other keys of hash slot {slot} of {SLOTS}");
            Ok((Function::Hash(with_slot_on(&parts, slot, to)), note))
        }
        Function::List(parts) => {
            let is_it = |v: &Vec<BoundLiteral>| compiled.key(v).is_ok_and(|k| k == key);
            let parts = with_value_on(parts, at, values, &is_it, to);
            Ok((Function::List(parts), String::new()))
        }
        Function::Range(parts) => {
            let is_whole = matches!(compiled.key_type(0), Some(KeyType::Integer { .. }));
            let ([KeyValue::Number(n)], true) = (&key[..], is_whole) else {
                return Err(PlacementError::NotIntegerRange);
            };
            let parts = with_number_on(parts, at, *n, to);
            Ok((Function::Range(parts), String::new()))
        }
    }
}

/// Returns the partition function with these hash slots moved to shard `to`. Fails if the function is not
/// HASH or the slots are out of range.
pub fn with_slots_on(
    function: &Function,
    slots: RangeInclusive<u16>,
    to: ShardId,
) -> Result<Function, PlacementError> {
    let Function::Hash(parts) = function else {
        return Err(PlacementError::NotHashed);
    };
    let (first, last) = slots.into_inner();
    if first > last || last >= SLOTS {
        return Err(PlacementError::NoSuchSlots(first, last));
    }
    Ok(Function::Hash(reassigned(parts, first..last + 1, to)))
}

fn with_slot_on(parts: &[HashPartition], slot: u16, to: ShardId) -> Vec<HashPartition> {
    reassigned(parts, slot..slot + 1, to)
}

fn reassigned(parts: &[HashPartition], slots: Range<u16>, to: ShardId) -> Vec<HashPartition> {
    let mut out: Vec<HashPartition> = Vec::new();
    let mut from = 0;
    for p in parts {
        // The parts before, within and after the slots; each may be empty.
        for (end, shard) in [(slots.start, p.shard), (slots.end, to), (SLOTS, p.shard)] {
            let upper_slot = end.min(p.upper_slot);
            if upper_slot <= from {
                continue;
            }
            match out.last_mut() {
                Some(last) if last.shard == shard => last.upper_slot = upper_slot,
                _ => out.push(HashPartition { upper_slot, shard }),
            }
            from = upper_slot;
        }
    }
    out
}

/// Returns an unused partition name derived from `of`.
fn new_name<'p>(of: &str, known: impl Iterator<Item = &'p str> + Clone) -> String {
    let is_free = |name: &String| known.clone().all(|k| !k.eq_ignore_ascii_case(name));
    let mut all = (1u32..).map(|n| format!("{of}_{n}"));
    all.find(is_free).unwrap_or_default()
}

fn with_value_on(
    mut parts: Vec<ListPartition>,
    at: usize,
    values: &[BoundLiteral],
    is_it: &dyn Fn(&Vec<BoundLiteral>) -> bool,
    to: ShardId,
) -> Vec<ListPartition> {
    let name = new_name(&parts[at].name, parts.iter().map(|p| p.name.as_str()));
    let part = &mut parts[at];
    let is_alone = part.values.as_ref().is_some_and(|all| all.len() == 1);
    if is_alone || part.shard == to {
        part.shard = to;
        return parts;
    }
    if let Some(all) = &mut part.values {
        all.retain(|v| !is_it(v));
    }
    let own = ListPartition {
        name,
        values: Some(vec![values.to_vec()]),
        shard: to,
    };
    parts.insert(at, own);
    parts
}

/// Splits the partition at `at` into up to three, and moves the one that holds only `number`.
fn with_number_on(
    mut parts: Vec<RangePartition>,
    at: usize,
    number: i128,
    to: ShardId,
) -> Vec<RangePartition> {
    let part = parts[at].clone();
    if part.shard == to {
        return parts;
    }
    let bound = |n: i128| vec![BoundLiteral::Number(n.to_string())];
    let is_bound = |p: &RangePartition, n: i128| p.upper == bound(n);
    let starts_there = at > 0 && is_bound(&parts[at - 1], number);
    let ends_there = is_bound(&part, number + 1);
    let mut add = |upper: Vec<BoundLiteral>, shard: ShardId, at: usize| {
        let name = new_name(&part.name, parts.iter().map(|p| p.name.as_str()));
        parts.insert(at, RangePartition { name, upper, shard });
        at + 1
    };
    let mut at = at;
    if !starts_there {
        at = add(bound(number), part.shard, at);
    }
    if ends_there {
        parts[at].shard = to
    } else {
        add(bound(number + 1), to, at);
    }
    parts
}

#[cfg(test)]
mod tests {
    use super::*;
    use catalog::{GroupId, KeyColumn};

    fn sharding(function: Function) -> Sharding {
        let key = vec![KeyColumn {
            name: "k".into(),
            kind: KeyType::Integer { min: 0, max: 9999 },
        }];
        Sharding::new(key, function, GroupId(1)).unwrap()
    }

    fn number(n: i128) -> Vec<BoundLiteral> {
        vec![BoundLiteral::Number(n.to_string())]
    }

    /// Returns the shard of each of `keys` after `key` has moved to shard 9.
    fn places(before: &Sharding, key: i128, keys: impl Iterator<Item = i128>) -> Vec<(i128, u32)> {
        let (after, _) = with_key_on(before, &number(key), ShardId(9)).unwrap();
        let after = sharding(after);
        let place = |k: i128| after.shard(&[KeyValue::Number(k)]).map_or(0, |s| s.0);
        keys.map(|k| (k, place(k))).collect()
    }

    #[test]
    fn a_slot_leaves_its_range() {
        let before = sharding(Function::even_hash(&[ShardId(1), ShardId(2)]));
        let moved = places(&before, 42, 0..500);
        for (k, shard) in moved {
            let was = before.shard(&[KeyValue::Number(k)]).unwrap().0;
            assert_eq!(shard, if k == 42 { 9 } else { was }, "{k}");
        }
        let parts = |slot, to| {
            let whole = [HashPartition {
                upper_slot: 16_384,
                shard: ShardId(1),
            }];
            let parts = with_slot_on(&whole, slot, ShardId(to));
            parts
                .iter()
                .map(|p| (p.upper_slot, p.shard.0))
                .collect::<Vec<_>>()
        };
        assert_eq!(parts(0, 9), [(1, 9), (16_384, 1)]);
        assert_eq!(parts(16_383, 9), [(16_383, 1), (16_384, 9)]);
        assert_eq!(
            parts(7, 1),
            [(16_384, 1)],
            "the slot is already on that shard"
        );
    }

    #[test]
    fn a_number_leaves_its_range() {
        let part = |name: &str, upper: Vec<BoundLiteral>, shard| RangePartition {
            name: name.to_string(),
            upper,
            shard: ShardId(shard),
        };
        let before = sharding(Function::Range(vec![
            part("p", number(10), 1),
            part("p_1", number(11), 2),
            part("rest", vec![BoundLiteral::MaxValue], 3),
        ]));
        let keys = || [0, 4, 5, 6, 9, 10, 11, 12].into_iter();
        let shards = |key| {
            places(&before, key, keys())
                .iter()
                .map(|p| p.1)
                .collect::<Vec<_>>()
        };
        assert_eq!(shards(5), [1, 1, 9, 1, 1, 2, 3, 3]);
        assert_eq!(shards(9), [1, 1, 1, 1, 9, 2, 3, 3]);
        assert_eq!(shards(10), [1, 1, 1, 1, 1, 9, 3, 3]);
        assert_eq!(shards(11), [1, 1, 1, 1, 1, 2, 9, 3]);
        assert_eq!(shards(0), [9, 1, 1, 1, 1, 2, 3, 3]);
    }

    #[test]
    fn a_value_leaves_its_list() {
        let part = |name: &str, values: &[i128], shard| ListPartition {
            name: name.to_string(),
            values: (!values.is_empty()).then(|| values.iter().map(|v| number(*v)).collect()),
            shard: ShardId(shard),
        };
        let before = sharding(Function::List(vec![
            part("a", &[1, 2], 1),
            part("b", &[3], 2),
            part("rest", &[], 3),
        ]));
        let shards = |key| {
            places(&before, key, 1..6)
                .iter()
                .map(|p| p.1)
                .collect::<Vec<_>>()
        };
        assert_eq!(shards(2), [1, 9, 2, 3, 3]);
        assert_eq!(shards(3), [1, 1, 9, 3, 3]);
        assert_eq!(shards(5), [1, 1, 2, 3, 9]);
        for wrong in [
            BoundLiteral::Text("x".to_string()),
            BoundLiteral::Number("10000".to_string()),
        ] {
            assert!(with_key_on(&before, &[wrong], ShardId(9)).is_err());
        }
    }
}
