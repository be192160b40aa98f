//! The values that the copy of one table has in a column, as a condition on another table.

use crate::analyze::link::LinkKind;
use crate::plan::filter::{FilterText, is_moment};
use catalog::{KeyType, KeyValue, SameName, ShardId, Sharding, Use};
use sql::ident::quote_name;
use std::collections::BTreeSet;

/// Values of one IN. MariaDB makes a subquery of a longer list (in_predicate_conversion_threshold), for which
/// it may read and lock the whole table.
const LIST_VALUES_MAX: usize = 999;

/// Different values, none of them NULL.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeySet {
    kind: LinkKind,
    /// As a server sends them by the text protocol, in UTF-8.
    values: Vec<Vec<u8>>,
}

impl KeySet {
    /// `None` if a value cannot be written as a literal that means the same.
    pub fn new(kind: LinkKind, values: Vec<Vec<u8>>) -> Option<Self> {
        let made_of = |v: &[u8], marks: &[u8], is_digit: fn(&u8) -> bool| {
            !v.is_empty() && v.iter().all(|b| is_digit(b) || marks.contains(b))
        };
        let fits = |v: &Vec<u8>| match kind {
            LinkKind::Integer | LinkKind::Decimal => made_of(v, b"-.", u8::is_ascii_digit),
            LinkKind::Uuid => made_of(v, b"-", u8::is_ascii_hexdigit),
            LinkKind::Moment => made_of(v, b"-:. ", u8::is_ascii_digit) && is_moment(v),
            LinkKind::Text => std::str::from_utf8(v).is_ok(),
            LinkKind::Ascii => v.is_ascii() && !v.contains(&b'?'),
            LinkKind::Bytes => true,
        };
        values.iter().all(fits).then_some(Self { kind, values })
    }

    /// `column IN (...)`; `None` without values.
    pub(super) fn condition(&self, column: &str) -> Option<FilterText> {
        let column = quote_name(column);
        let lists = self.values.chunks(LIST_VALUES_MAX).map(|values| {
            let literals: Vec<String> = values.iter().map(|v| self.literal(v)).collect();
            FilterText::plain(format!("{column} IN ({})", literals.join(",")))
        });
        FilterText::joined(lists.collect(), " OR ")
    }

    /// Texts are written in hexadecimal digits, which mean the same under every sql_mode.
    fn literal(&self, value: &[u8]) -> String {
        let nibbles = value.iter().flat_map(|b| [b >> 4, b & 15]);
        let hex = nibbles.filter_map(|n| char::from_digit(n.into(), 16));
        match self.kind {
            LinkKind::Integer | LinkKind::Decimal => String::from_utf8_lossy(value).into_owned(),
            LinkKind::Moment | LinkKind::Uuid => format!("'{}'", String::from_utf8_lossy(value)),
            LinkKind::Text | LinkKind::Ascii => format!("_utf8mb4 x'{}'", hex.collect::<String>()),
            LinkKind::Bytes => format!("x'{}'", hex.collect::<String>()),
        }
    }

    /// The shards that have the rows with these values in a column; `None` if any may.
    pub(super) fn shards(&self, sharding: &Sharding, column: &str) -> Option<BTreeSet<ShardId>> {
        let [key] = &sharding.key[..] else {
            return None;
        };
        if !key.name.is_name(column) {
            return None;
        }
        let mut shards = BTreeSet::new();
        for value in &self.values {
            // A value that no partition takes is stored nowhere.
            shards.extend(sharding.shard(&[self.key(&key.kind, value)?]).ok());
        }
        Some(shards)
    }

    fn key(&self, of: &KeyType, value: &[u8]) -> Option<KeyValue> {
        let text = || std::str::from_utf8(value).ok();
        let key = match self.kind {
            LinkKind::Integer => of.from_int(text()?.parse().ok()?, Use::Compare),
            LinkKind::Decimal => of.from_decimal(text()?, Use::Compare),
            LinkKind::Bytes => of.from_hex(value.to_vec(), Use::Compare),
            // Where it belongs, a server would have to say.
            _ if !value.is_ascii() => return None,
            _ => of.from_text(value, true, Use::Compare),
        };
        key.ok()
    }
}
