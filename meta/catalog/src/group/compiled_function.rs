//! Sharding functions with their bounds converted to comparable key values, once per table group.

mod partition_keys;

pub use partition_keys::{MovedKeys, PartitionKeys};

use super::InvalidSharding;
use super::{Bounds, Partition};
use crate::function::{BoundLiteral, FunctionKind, NoPartition, RangeBound};
use crate::hash_slot::{SLOTS, slot_of};
use crate::key::{HashText, KeyType, KeyUsage, KeyValue, Unroutable};
use crate::model::ShardId;
use crate::text::{TextRule, sorts_below_padding};
use smallvec::SmallVec;

/// A compiled sharding function, which maps a key to its partition and shard.
#[derive(Debug, Clone)]
pub struct CompiledFunction {
    types: Vec<KeyType>,
    shards: Vec<ShardId>,
    kind: CompiledKind,
}

#[derive(Debug, Clone)]
enum CompiledKind {
    Hash {
        /// The exclusive end of each slot range in ascending order, and the partition that owns each range.
        uppers: Vec<u16>,
        of: Vec<usize>,
    },
    Range {
        uppers: Vec<Vec<RangeBound>>,
    },
    List {
        values: Vec<(Vec<KeyValue>, usize)>,
        default: Option<usize>,
    },
}

impl CompiledFunction {
    /// Compiles the partitions. Fails if they do not fit the key types or conflict with each other.
    pub(super) fn new(
        kind: FunctionKind,
        types: &[KeyType],
        partitions: &[Partition],
    ) -> Result<CompiledFunction, String> {
        let kind = match kind {
            FunctionKind::Hash => compile_hash(partitions)?,
            FunctionKind::Range => compile_range(partitions, types)?,
            FunctionKind::List => compile_list(partitions, types)?,
        };
        Ok(CompiledFunction {
            types: types.to_vec(),
            shards: partitions.iter().map(|p| p.shard).collect(),
            kind,
        })
    }

    /// Returns the number of key columns.
    pub fn width(&self) -> usize {
        self.types.len()
    }

    /// Returns the type of a key column.
    pub fn key_type(&self, column: usize) -> Option<&KeyType> {
        self.types.get(column)
    }

    /// Converts the literals of a sharding rule to a key. The error names the invalid value.
    pub fn key(&self, values: &[BoundLiteral]) -> Result<Vec<KeyValue>, InvalidSharding> {
        if values.len() != self.types.len() {
            let given = values.len();
            let width = self.types.len();
            return Err(InvalidSharding(format!(
                "the sharding key has {width} columns, but {given} values were given"
            )));
        }
        let values = values.iter().zip(&self.types);
        values
            .map(|(v, kind)| value_of(kind, v).map_err(InvalidSharding))
            .collect()
    }

    /// Returns the hash slot of a complete key.
    pub fn slot(&self, key: &[KeyValue]) -> u16 {
        let mut text = HashText::default();
        for (i, (value, kind)) in key.iter().zip(&self.types).enumerate() {
            if i > 0 {
                text.put(b",");
            }
            kind.hash_text(value, &mut text);
        }
        slot_of(text.bytes())
    }

    /// Returns the index of the partition for a complete key.
    pub fn partition(&self, key: &[KeyValue]) -> Result<usize, NoPartition> {
        match &self.kind {
            CompiledKind::Hash { uppers, of } => {
                let slot = self.slot(key);
                let range = uppers.partition_point(|u| *u <= slot);
                of.get(range).copied().ok_or(NoPartition)
            }
            CompiledKind::Range { uppers } => {
                let at = uppers.partition_point(|u| below_or_equal(u, key, &self.types));
                if at == uppers.len() {
                    Err(NoPartition)
                } else {
                    Ok(at)
                }
            }
            CompiledKind::List { values, default } => values
                .binary_search_by(|(v, _)| v.as_slice().cmp(key))
                .ok()
                .and_then(|i| values.get(i).map(|(_, p)| *p))
                .or(*default)
                .ok_or(NoPartition),
        }
    }

    /// Returns the shard for a complete key.
    pub fn shard(&self, key: &[KeyValue]) -> Result<ShardId, NoPartition> {
        let p = self.partition(key)?;
        self.shards.get(p).copied().ok_or(NoPartition)
    }

    /// Returns the shards that may store keys whose first column is between two inclusive bounds. Only range
    /// functions can prune; the others return `None`, meaning all shards.
    pub fn shards_between(
        &self,
        low: Option<&KeyValue>,
        high: Option<&KeyValue>,
    ) -> Option<SmallVec<[ShardId; 8]>> {
        let CompiledKind::Range { uppers } = &self.kind else {
            return None;
        };
        let mut out = SmallVec::new();
        for (i, upper) in uppers.iter().enumerate() {
            let lower = i.checked_sub(1).and_then(|p| uppers[p].first());
            let starts_after = match (lower, high) {
                (Some(RangeBound::Value(l)), Some(h)) => h < l,
                (Some(RangeBound::MaxValue), _) => true,
                _ => false,
            };
            // With a single column, the upper bound itself is excluded. With more, a key with an equal first
            // column may still be below the bound.
            let ends_before = match (upper.first(), low) {
                (Some(RangeBound::Value(u)), Some(l)) if self.types.len() == 1 => u <= l,
                (Some(RangeBound::Value(u)), Some(l)) => u < l,
                _ => false,
            };
            if !starts_after && !ends_before {
                out.extend(self.shards.get(i).copied());
            }
        }
        out.sort_unstable();
        out.dedup();
        Some(out)
    }
}

/// Returns true if the exclusive upper bound is at or below `key`, so that the key belongs to a later
/// partition.
fn below_or_equal(upper: &[RangeBound], key: &[KeyValue], types: &[KeyType]) -> bool {
    for ((u, k), kind) in upper.iter().zip(key).zip(types) {
        match u {
            RangeBound::MaxValue => return false,
            RangeBound::Value(u) if u < k => return !is_below_padded(k, u, kind),
            RangeBound::Value(u) if u > k => return false,
            RangeBound::Value(_) => {}
        }
    }
    true
}

/// Returns true for a key such as `'m\t'`, which a server sorts before the bound `'m'`.
fn is_below_padded(key: &KeyValue, bound: &KeyValue, kind: &KeyType) -> bool {
    match (key, bound, kind) {
        (KeyValue::Bytes(key), KeyValue::Bytes(bound), KeyType::Text { collation, .. }) => {
            // The key's own rule also pads a CHAR column whose collation does not.
            sorts_below_padding(key, bound)
                && TextRule::of_collation(collation).is_some_and(|rule| rule.pad_space)
        }
        _ => false,
    }
}

fn wrong_kind(p: &Partition) -> String {
    format!(
        "partition {} has bounds for a different kind of sharding function",
        p.name
    )
}

fn compile_hash(parts: &[Partition]) -> Result<CompiledKind, String> {
    let mut ranges = Vec::new();
    for (i, p) in parts.iter().enumerate() {
        let Bounds::Slots(slots) = &p.bounds else {
            return Err(wrong_kind(p));
        };
        ranges.extend(slots.iter().map(|(from, to)| (*from, *to, i)));
    }
    ranges.sort_unstable();
    let mut covered = 0;
    for (from, to, _) in &ranges {
        if *from != covered || to <= from {
            return Err("hash partitions must cover every slot exactly once".to_string());
        }
        covered = *to;
    }
    if covered != SLOTS {
        return Err("hash partitions do not cover all slots".to_string());
    }
    Ok(CompiledKind::Hash {
        uppers: ranges.iter().map(|r| r.1).collect(),
        of: ranges.iter().map(|r| r.2).collect(),
    })
}

fn value_of(kind: &KeyType, upper: &BoundLiteral) -> Result<KeyValue, String> {
    let v = match upper {
        BoundLiteral::Null => return Ok(KeyValue::Null),
        BoundLiteral::MaxValue => return Err("MAXVALUE is not a key value".to_string()),
        BoundLiteral::Number(n) => match n.parse::<i128>() {
            Ok(n) => kind.from_int(n, KeyUsage::Compare),
            Err(_) => kind.from_decimal(n, KeyUsage::Compare),
        },
        BoundLiteral::Text(s)
            if matches!(kind, KeyType::Text { rule, .. } if rule.pad_space)
                && s.bytes().any(|b| b < b' ') =>
        {
            Err(Unroutable("it has control characters"))
        }
        // Unlike in a comparison, a string bound for a DECIMAL means its exact digits, not the nearest
        // double.
        BoundLiteral::Text(s) => {
            let usage = match kind {
                KeyType::Decimal { .. } => KeyUsage::Store,
                _ => KeyUsage::Compare,
            };
            kind.from_text(s.as_bytes(), usage)
        }
    };
    v.map_err(|e| format!("the value {} cannot be used: {e}", show(upper)))
}

fn show(u: &BoundLiteral) -> String {
    match u {
        BoundLiteral::Null => "NULL".to_string(),
        BoundLiteral::MaxValue => "MAXVALUE".to_string(),
        BoundLiteral::Number(n) => n.clone(),
        BoundLiteral::Text(s) => format!("'{s}'"),
    }
}

fn check_width(n: usize, types: &[KeyType], partition: &str) -> Result<(), String> {
    if n == types.len() {
        return Ok(());
    }
    Err(format!(
        "partition {partition} has {n} values for a key of {} columns",
        types.len()
    ))
}

fn compile_range(parts: &[Partition], types: &[KeyType]) -> Result<CompiledKind, String> {
    if types
        .iter()
        .any(|t| matches!(t, KeyType::Text { rule, .. } if !rule.ordered))
    {
        return Err(
            "the sort order of this collation is not known exactly; use a _bin or _general_ci column for a \
             range rule"
                .to_string(),
        );
    }
    let mut uppers: Vec<Vec<RangeBound>> = Vec::new();
    for p in parts {
        let Bounds::Below(upper) = &p.bounds else {
            return Err(wrong_kind(p));
        };
        let mut bound = Vec::new();
        let whole_max = upper[..] == [BoundLiteral::MaxValue];
        if !whole_max {
            check_width(upper.len(), types, &p.name)?;
        }
        for (u, t) in upper.iter().zip(types) {
            bound.push(match u {
                BoundLiteral::MaxValue => RangeBound::MaxValue,
                BoundLiteral::Null => return Err("NULL cannot be a range bound".to_string()),
                u => RangeBound::Value(value_of(t, u)?),
            });
        }
        if uppers.last().is_some_and(|last| *last >= bound) {
            return Err(format!(
                "the bound of partition {} is not above the previous one: bounds must ascend",
                p.name
            ));
        }
        uppers.push(bound);
    }
    Ok(CompiledKind::Range { uppers })
}

fn compile_list(parts: &[Partition], types: &[KeyType]) -> Result<CompiledKind, String> {
    let mut values = Vec::new();
    let mut default = None;
    for (i, p) in parts.iter().enumerate() {
        let list = match &p.bounds {
            Bounds::Values(list) => list,
            Bounds::Default if default.replace(i).is_none() => continue,
            Bounds::Default => return Err("only one DEFAULT partition is allowed".to_string()),
            _ => return Err(wrong_kind(p)),
        };
        for tuple in list {
            check_width(tuple.len(), types, &p.name)?;
            let key: Result<Vec<_>, _> = tuple
                .iter()
                .zip(types)
                .map(|(u, t)| value_of(t, u))
                .collect();
            values.push((key?, i));
        }
    }
    values.sort();
    if let Some(w) = values.windows(2).find(|w| w[0].0 == w[1].0) {
        return Err(format!(
            "a value is listed in partition {} and again in {}",
            parts[w[0].1].name, parts[w[1].1].name
        ));
    }
    Ok(CompiledKind::List { values, default })
}
