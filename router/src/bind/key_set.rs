//! Lookup keys: the values of a column in one temporary table, rendered as a predicate on another table.

use crate::analyze::semi_join::JoinKeyType;
use crate::bind::filter::{FilterText, is_datetime};
use catalog::{KeyType, KeyUsage, KeyValue, SameName, ShardId, Sharding};
use sql::ident::quote_name;
use sql::literal::{hex_bytes, hex_utf8};
use std::collections::BTreeSet;

/// The maximum number of values in one IN list. MariaDB converts a longer list to a subquery
/// (`in_predicate_conversion_threshold`), which may scan and lock the whole table.
const LIST_VALUES_MAX: usize = 999;

/// A set of distinct, non-NULL lookup keys.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeySet {
    kind: JoinKeyType,
    /// The values in text protocol format, in UTF-8.
    values: Vec<Vec<u8>>,
}

impl KeySet {
    /// `None` if a value cannot be written as an equivalent literal.
    pub fn new(kind: JoinKeyType, values: Vec<Vec<u8>>) -> Option<Self> {
        let made_of = |v: &[u8], marks: &[u8], is_digit: fn(&u8) -> bool| {
            !v.is_empty() && v.iter().all(|b| is_digit(b) || marks.contains(b))
        };
        let fits = |v: &Vec<u8>| match kind {
            JoinKeyType::Integer | JoinKeyType::Decimal => made_of(v, b"-.", u8::is_ascii_digit),
            JoinKeyType::Uuid => made_of(v, b"-", u8::is_ascii_hexdigit),
            JoinKeyType::DateTime => made_of(v, b"-:. ", u8::is_ascii_digit) && is_datetime(v),
            JoinKeyType::Text => std::str::from_utf8(v).is_ok(),
            JoinKeyType::Ascii => v.is_ascii() && !v.contains(&b'?'),
            JoinKeyType::Bytes => true,
        };
        values.iter().all(fits).then_some(Self { kind, values })
    }

    /// The values, in the order given.
    pub fn values(&self) -> &[Vec<u8>] {
        &self.values
    }

    /// `column IN (...)`; `None` if the set is empty.
    pub(super) fn condition(&self, column: &str) -> Option<FilterText> {
        let column = quote_name(column);
        let lists = self.values.chunks(LIST_VALUES_MAX).map(|values| {
            let literals: Vec<String> = values.iter().map(|v| self.literal(v)).collect();
            FilterText::plain(format!("{column} IN ({})", literals.join(",")))
        });
        FilterText::joined(lists.collect(), " OR ")
    }

    /// The values as a list of literals; `None` if the set is empty. The last value is repeated up to a power
    /// of two, so that lists of any length share a few cached plans.
    pub(super) fn padded_list(&self) -> Option<String> {
        let is_plain = |b: &u8| b.is_ascii_alphanumeric() || b" -_.:@/".contains(b);
        let literal = |value: &Vec<u8>| match self.kind {
            // Only plain literals are routed.
            JoinKeyType::Text | JoinKeyType::Ascii
                if !value.is_empty() && value.iter().all(is_plain) =>
            {
                format!("'{}'", String::from_utf8_lossy(value))
            }
            _ => self.literal(value),
        };
        let mut literals = Vec::from_iter(self.values.iter().map(literal));
        let last = literals.last()?.clone();
        literals.resize(literals.len().next_power_of_two(), last);
        Some(literals.join(","))
    }

    /// Strings are written in hexadecimal, which means the same under every `sql_mode`.
    fn literal(&self, value: &[u8]) -> String {
        match self.kind {
            JoinKeyType::Integer | JoinKeyType::Decimal => {
                String::from_utf8_lossy(value).into_owned()
            }
            JoinKeyType::DateTime | JoinKeyType::Uuid => {
                format!("'{}'", String::from_utf8_lossy(value))
            }
            JoinKeyType::Text | JoinKeyType::Ascii => hex_utf8(value),
            JoinKeyType::Bytes => hex_bytes(value),
        }
    }

    /// The shards that may hold rows with these values in `column`; `None` if any shard may.
    pub(super) fn shards(&self, sharding: &Sharding, column: &str) -> Option<BTreeSet<ShardId>> {
        let [key] = &sharding.key[..] else {
            return None;
        };
        if !key.name.is_name(column) {
            return None;
        }
        let mut shards = BTreeSet::new();
        for value in &self.values {
            // A value that no partition covers is stored nowhere.
            shards.extend(sharding.shard(&[self.key(&key.kind, value)?]).ok());
        }
        Some(shards)
    }

    fn key(&self, of: &KeyType, value: &[u8]) -> Option<KeyValue> {
        let text = || std::str::from_utf8(value).ok();
        let key = match self.kind {
            // The values are local times, and the keys are in UTC.
            _ if matches!(of, KeyType::Timestamp { .. }) => return None,
            JoinKeyType::Integer => of.from_int(text()?.parse().ok()?, KeyUsage::Compare),
            JoinKeyType::Decimal => of.from_decimal(text()?, KeyUsage::Compare),
            JoinKeyType::Bytes => of.from_hex(value.to_vec(), KeyUsage::Compare),
            // Only a server could tell where a non-ASCII value belongs.
            _ if !value.is_ascii() => return None,
            _ => of.from_text(value, KeyUsage::Compare),
        };
        key.ok()
    }
}
