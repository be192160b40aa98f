//! Converts sets of sharding keys to SQL conditions, which select exactly the rows that a proxy routes there.
//! TIMESTAMP values are in UTC.

use catalog::group::PartitionKeys;
use catalog::key::decimal_text;
use catalog::{KeyColumn, KeyType, KeyValue, RangeBound, ShardId};
use sql::ident::quote_name;
use sql::literal::{hex_bytes, hex_utf8};
use std::collections::BTreeMap;

/// Returns, for each shard, the condition for the rows with any of its keys.
pub(super) fn by_shard(
    columns: &[KeyColumn],
    sets: impl Iterator<Item = (ShardId, PartitionKeys)>,
) -> BTreeMap<ShardId, String> {
    let mut all = BTreeMap::<_, Vec<_>>::new();
    for (shard, keys) in sets {
        all.entry(shard)
            .or_default()
            .push(condition(columns, &keys));
    }
    all.into_iter().map(|(s, each)| (s, any(each))).collect()
}

fn any(conditions: Vec<String>) -> String {
    if conditions.is_empty() {
        "FALSE".to_string()
    } else {
        format!("({})", conditions.join(" OR "))
    }
}

fn condition(columns: &[KeyColumn], keys: &PartitionKeys) -> String {
    let equals = |key: &Vec<KeyValue>| {
        let each = columns.iter().zip(key);
        let each =
            each.map(|(c, v)| format!("{} <=> {}", quote_name(&c.name), key_literal(&c.kind, v)));
        Vec::from_iter(each).join(" AND ")
    };
    match keys {
        PartitionKeys::Range { low: None, high } => below(columns, high),
        PartitionKeys::Range {
            low: Some(low),
            high,
        } => format!("{} AND {}", at_least(columns, low), below(columns, high)),
        PartitionKeys::In(keys) => any(keys.iter().map(equals).collect()),
        PartitionKeys::NotIn(keys) => format!("(NOT {})", any(keys.iter().map(equals).collect())),
    }
}

/// The condition that a key sorts before `bound`, with NULL first. Servers use no index for row comparisons.
fn below(columns: &[KeyColumn], bound: &[RangeBound]) -> String {
    let ([column, columns @ ..], [RangeBound::Value(value), rest @ ..]) = (columns, bound) else {
        return if bound.is_empty() { "FALSE" } else { "TRUE" }.to_string();
    };
    let name = quote_name(&column.name);
    let value = key_literal(&column.kind, value);
    let rest = below(columns, rest);
    format!("({name} IS NULL OR {name} < {value} OR {name} = {value} AND {rest})")
}

fn at_least(columns: &[KeyColumn], bound: &[RangeBound]) -> String {
    let ([column, columns @ ..], [RangeBound::Value(value), rest @ ..]) = (columns, bound) else {
        return if bound.is_empty() { "TRUE" } else { "FALSE" }.to_string();
    };
    let name = quote_name(&column.name);
    let value = key_literal(&column.kind, value);
    let rest = at_least(columns, rest);
    format!("({name} > {value} OR {name} = {value} AND {rest})")
}

/// Formats a value so that it means the same in every `sql_mode`, and takes the column's collation.
pub fn key_literal(kind: &KeyType, value: &KeyValue) -> String {
    match (kind, value) {
        (_, KeyValue::Null) => "NULL".to_string(),
        (KeyType::Decimal { scale, .. }, KeyValue::Number(n)) => decimal_text(*n, *scale),
        (_, KeyValue::Number(n)) => n.to_string(),
        (kind, KeyValue::Time(time)) => match kind.fractional_digits() {
            Some(digits) => format!("'{}'", time.text(digits)),
            None => format!("'{}'", time.date_text()),
        },
        (KeyType::Text { .. } | KeyType::Uuid, KeyValue::Bytes(text)) => hex_utf8(text),
        (_, KeyValue::Bytes(bytes)) => hex_bytes(bytes),
    }
}
