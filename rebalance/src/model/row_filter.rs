//! Builds the SQL condition for the rows that change shards between two placements of a table.
//!
//! The condition must agree exactly with the sharding function: a row that it misses would be left on a shard
//! where no statement looks for it. Keys for which that is not certain get no condition.

use catalog::group::Bounds;
use catalog::hash_slot::SLOTS;
use catalog::{
    BoundLiteral, FunctionKind, KeyColumn, KeyType, KeyValue, ShardId, Sharding, TextRule,
};
use sql::ident::quote_name;
use std::collections::BTreeSet;

/// Limit on the slot ranges, key ranges or list values in a condition, which is part of every statement.
const TERMS_MAX: usize = 1_000;

const UNSUPPORTED_KEY: &str = "the shards cannot select rows by this kind of sharding key";

/// The rows that a row move copies. Conditions are for a connection whose time zone is UTC.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct RowFilter {
    /// Matches only rows that move, and all of them except those that match `undecided`.
    pub moving: String,
    /// Matches the rows whose hash slot depends on collation weights, which only the proxy can evaluate. If
    /// one of them moves, it is copied, fails verification, and so blocks the cutover.
    pub undecided: Option<String>,
    /// The shards that give up rows.
    pub sources: Vec<ShardId>,
    /// The shards that receive rows; none of them is a source.
    pub targets: Vec<ShardId>,
}

/// The keys that match `condition` move from one shard to another.
struct Term {
    condition: String,
    shards: (ShardId, ShardId),
}

impl RowFilter {
    /// Returns the filter for the move from one placement to another, or the reason why there is none.
    pub(crate) fn of(from: &Sharding, to: &Sharding) -> Result<RowFilter, &'static str> {
        if from.key != to.key || from.group.kind() != to.group.kind() {
            return Err("the sharding key or function changes");
        }
        let kind = from.group.kind();
        let terms = match kind {
            FunctionKind::Hash => Some(slot_terms(from, to)),
            FunctionKind::Range => range_terms(from, to),
            FunctionKind::List => list_terms(from, to),
        };
        let terms = terms.ok_or(UNSUPPORTED_KEY)?;
        let (sources, targets): (BTreeSet<_>, BTreeSet<_>) = terms.iter().map(|t| t.shards).unzip();
        if terms.is_empty() || !sources.is_disjoint(&targets) {
            return Err("the rows do not move in one direction");
        }
        let moving = any_of(terms.into_iter().map(|t| t.condition).collect());
        let moving = moving.ok_or("too many ranges or values move")?;
        let weighted = from.key.iter().filter(|_| kind == FunctionKind::Hash);
        let undecided = any_of(weighted.filter_map(needs_weights).collect());
        Ok(RowFilter {
            moving: match &undecided {
                Some(undecided) => format!("({moving} AND {undecided} IS NOT TRUE)"),
                None => moving,
            },
            undecided,
            sources: sources.into_iter().collect(),
            targets: targets.into_iter().collect(),
        })
    }

    /// Returns a condition that matches every row that moves, and possibly others.
    pub(crate) fn candidates(&self) -> String {
        match &self.undecided {
            Some(undecided) => format!("({} OR {undecided})", self.moving),
            None => self.moving.clone(),
        }
    }
}

/// Joins conditions with OR; `None` if there are none, or too many.
fn any_of(conditions: Vec<String>) -> Option<String> {
    let fits = (1..=TERMS_MAX).contains(&conditions.len());
    fits.then(|| format!("({})", conditions.join(" OR ")))
}

fn utf8(column: &KeyColumn) -> String {
    let name = quote_name(&column.name);
    format!("(CONVERT({name} USING utf8mb4) COLLATE utf8mb4_bin)")
}

/// Returns the condition for the values that [`TextRule::canonical`] cannot fold.
fn needs_weights(column: &KeyColumn) -> Option<String> {
    let folds = matches!(column.kind, KeyType::Text { rule, .. } if rule.fold_ascii);
    folds.then(|| format!("{} REGEXP '[^ -~]'", utf8(column)))
}

fn canonical_text(column: &KeyColumn, rule: TextRule) -> String {
    let mut text = utf8(column);
    if rule.fold_ascii {
        text = format!("UPPER({text})");
    }
    if rule.pad_space {
        text = format!("RTRIM({text})");
    }
    text
}

/// Returns the expression for a row's hash slot.
fn slot(key: &[KeyColumn]) -> String {
    let part = |column: &KeyColumn| {
        let name = quote_name(&column.name);
        let text = match &column.kind {
            // The addition removes the padding of ZEROFILL.
            KeyType::Integer { .. } | KeyType::Decimal { .. } => format!("{name} + 0"),
            KeyType::Date
            | KeyType::DateTime { .. }
            | KeyType::Timestamp { .. }
            | KeyType::Uuid => format!("CAST({name} AS CHAR)"),
            KeyType::Text { rule, .. } => canonical_text(column, *rule),
            KeyType::Bytes { .. } | KeyType::Binary { .. } => name,
        };
        format!("IFNULL(CAST({text} AS BINARY), '')")
    };
    let parts: Vec<_> = key.iter().map(part).collect();
    format!("CRC32(CONCAT_WS(',', {})) % {SLOTS}", parts.join(", "))
}

/// Partitions in ascending order: the exclusive upper bound and the shard of each.
type Uppers<B> = Vec<(B, ShardId)>;
/// An interval that changes shards: its inclusive lower bound if it has one, and its exclusive upper bound.
type Interval<B> = (Option<B>, B, (ShardId, ShardId));

/// Returns the intervals that change shards; `None` if only one of the placements accepts some keys.
fn changed_intervals<B: Ord + Clone>(from: &Uppers<B>, to: &Uppers<B>) -> Option<Vec<Interval<B>>> {
    let bounds: BTreeSet<&B> = from.iter().chain(to).map(|(upper, _)| upper).collect();
    let mut out = Vec::new();
    let mut low = None;
    for high in bounds {
        let owner = |all: &Uppers<B>| Some(all.get(all.partition_point(|p| p.0 < *high))?.1);
        let shards = (owner(from)?, owner(to)?);
        if shards.0 != shards.1 {
            out.push((low, high.clone(), shards));
        }
        low = Some(high.clone());
    }
    Some(out)
}

fn slot_terms(from: &Sharding, to: &Sharding) -> Vec<Term> {
    let uppers = |sharding: &Sharding| {
        let mut all = Vec::new();
        for partition in sharding.group.partitions() {
            if let Bounds::Slots(ranges) = &partition.bounds {
                all.extend(ranges.iter().map(|(_, upper)| (*upper, partition.shard)));
            }
        }
        all.sort_unstable();
        all
    };
    let slot = slot(&from.key);
    let term = |(low, high, shards): Interval<u16>| Term {
        condition: format!("{slot} BETWEEN {} AND {}", low.unwrap_or(0), high - 1),
        shards,
    };
    let changed = changed_intervals(&uppers(from), &uppers(to));
    changed.into_iter().flatten().map(term).collect()
}

/// Returns a key value as an SQL literal; `None` if the server might compare it differently.
fn literal(kind: &KeyType, value: &KeyValue) -> Option<String> {
    let compares_equally = match (kind, value) {
        (_, KeyValue::Null)
        | (KeyType::Integer { .. }, KeyValue::Number(_))
        | (KeyType::Date, KeyValue::Time(_))
        | (KeyType::Bytes { .. } | KeyType::Binary { .. }, KeyValue::Bytes(_)) => true,
        (_, KeyValue::Time(_)) => kind.fractional_digits().is_some(),
        (KeyType::Text { .. } | KeyType::Uuid, KeyValue::Bytes(text)) => text.is_ascii(),
        _ => false,
    };
    compares_equally.then(|| schema::partition::key_literal(kind, value))
}

/// The upper bound of a range partition with a one-column key.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Upper {
    Value(KeyValue),
    MaxValue,
}

fn range_terms(from: &Sharding, to: &Sharding) -> Option<Vec<Term>> {
    // A server's order of strings is known only for ASCII.
    let [column] = &from.key[..] else { return None };
    if matches!(column.kind, KeyType::Text { .. }) {
        return None;
    }
    let uppers = |sharding: &Sharding| -> Option<Uppers<Upper>> {
        let upper = |bounds: &Bounds| match bounds {
            Bounds::Below(upper) if upper[..] == [BoundLiteral::MaxValue] => Some(Upper::MaxValue),
            Bounds::Below(upper) => {
                let mut key = sharding.group.compiled().key(upper).ok()?;
                key.pop().map(Upper::Value)
            }
            _ => None,
        };
        let all = sharding.group.partitions().iter();
        all.map(|p| Some((upper(&p.bounds)?, p.shard))).collect()
    };
    let name = quote_name(&column.name);
    let compare = |operator: &str, bound: &Upper| match bound {
        Upper::Value(value) => {
            literal(&column.kind, value).map(|l| format!("{name} {operator} {l}"))
        }
        Upper::MaxValue => Some("TRUE".to_string()),
    };
    let term = |(low, high, shards): Interval<Upper>| {
        let below = compare("<", &high)?;
        let condition = match low {
            Some(low) => format!("({} AND {below})", compare(">=", &low)?),
            None => format!("({name} IS NULL OR {below})"),
        };
        Some(Term { condition, shards })
    };
    let changed = changed_intervals(&uppers(from)?, &uppers(to)?)?;
    changed.into_iter().map(term).collect()
}

fn list_terms(from: &Sharding, to: &Sharding) -> Option<Vec<Term>> {
    let mut listed = BTreeSet::new();
    let mut defaults = [None, None];
    for (sharding, default) in [from, to].into_iter().zip(&mut defaults) {
        for partition in sharding.group.partitions() {
            let Bounds::Values(values) = &partition.bounds else {
                *default = Some(partition.shard);
                continue;
            };
            for value in values {
                listed.insert(sharding.group.compiled().key(value).ok()?);
            }
        }
    }
    // `<=>` is never NULL, so the condition can be negated.
    let equals = |key: &Vec<KeyValue>| {
        let part = |(column, value): (&KeyColumn, &KeyValue)| {
            let literal = literal(&column.kind, value)?;
            Some(format!("{} <=> {literal}", quote_name(&column.name)))
        };
        let parts: Option<Vec<_>> = from.key.iter().zip(key).map(part).collect();
        Some(format!("({})", parts?.join(" AND ")))
    };
    let mut terms = Vec::new();
    for key in &listed {
        let shards = (from.shard(key).ok()?, to.shard(key).ok()?);
        if shards.0 != shards.1 {
            let condition = equals(key)?;
            terms.push(Term { condition, shards });
        }
    }
    if defaults[0] != defaults[1] {
        let is_listed = any_of(listed.iter().map(equals).collect::<Option<_>>()?)?;
        terms.push(Term {
            condition: format!("(NOT {is_listed})"),
            shards: defaults[0].zip(defaults[1])?,
        });
    }
    Some(terms)
}

#[cfg(test)]
mod tests {
    use super::*;
    use catalog::function::{ListPartition, RangePartition};
    use catalog::{Function, GroupId};

    fn sharding(function: Function) -> Sharding {
        let kind = KeyType::Integer { min: 0, max: 999 };
        let name = "k".into();
        Sharding::new(vec![KeyColumn { name, kind }], function, GroupId(1)).unwrap()
    }

    fn number(n: u32) -> Vec<BoundLiteral> {
        vec![BoundLiteral::Number(n.to_string())]
    }

    fn range(parts: &[(u32, u32)]) -> Sharding {
        let part = |(upper, shard): &(u32, u32)| RangePartition {
            name: format!("p{upper}"),
            upper: number(*upper),
            shard: ShardId(*shard),
        };
        sharding(Function::Range(parts.iter().map(part).collect()))
    }

    fn list(parts: &[(Option<u32>, u32)]) -> Sharding {
        let part = |(value, shard): &(Option<u32>, u32)| ListPartition {
            name: format!("p{}", value.unwrap_or(0)),
            values: value.map(|v| vec![number(v)]),
            shard: ShardId(*shard),
        };
        sharding(Function::List(parts.iter().map(part).collect()))
    }

    #[test]
    fn a_rollback_selects_the_same_rows() {
        let before = range(&[(9, 1), (20, 2)]);
        let after = range(&[(5, 1), (6, 3), (9, 1), (20, 2)]);
        let there = RowFilter::of(&before, &after);
        let back = RowFilter::of(&after, &before);
        let there = there.unwrap();
        let back = back.unwrap();
        assert_eq!(there.moving, "((`k` >= 5 AND `k` < 6))");
        assert_eq!(
            (&there.sources[..], &there.targets[..]),
            (&[ShardId(1)][..], &[ShardId(3)][..])
        );
        assert_eq!((there.moving, there.sources), (back.moving, back.targets));
    }

    #[test]
    fn the_default_partition_has_all_keys_that_are_not_listed() {
        let filter = RowFilter::of(
            &list(&[(Some(1), 1), (None, 1)]),
            &list(&[(Some(1), 1), (None, 2)]),
        );
        assert_eq!(filter.unwrap().moving, "((NOT ((`k` <=> 1))))");
    }

    #[test]
    fn exchanges_and_changed_key_spaces_have_no_filter() {
        let before = range(&[(9, 1), (20, 2)]);
        for after in [
            range(&[(9, 2), (20, 1)]),
            range(&[(9, 3), (30, 2)]),
            list(&[(None, 3)]),
        ] {
            assert!(RowFilter::of(&before, &after).is_err());
        }
    }
}
