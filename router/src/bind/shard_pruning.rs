//! Shard pruning: which shards may hold rows of a table, given the conditions on its sharding key.

use crate::bind::args::Args;
use crate::parse::value_source::ValueSource;
use crate::plan::routing::impossible_where::ImpossibleCondition;
use crate::plan::{KeyedTable, Shards};
use catalog::text::Repertoire;
use catalog::{KeyType, KeyUsage, KeyValue, ShardId};
use smallvec::SmallVec;
use std::cell::OnceCell;

impl KeyedTable {
    /// The shards that may hold matching rows of co-located tables, in ascending order. If there are none,
    /// one shard that will return no rows.
    pub(crate) fn shards_of_all(tables: &[Self], args: &Args<'_>) -> Shards {
        let mut shards = Shards::new();
        tables.iter().for_each(|t| t.shards(args, &mut shards));
        shards.sort_unstable();
        shards.dedup();
        if shards.is_empty() {
            let sharding = tables.first().and_then(|t| t.table.sharding());
            shards.extend(sharding.and_then(|s| s.shards().first().copied()));
        }
        shards
    }

    /// Like [`Self::shards_of_all`], for this table alone.
    pub(crate) fn at_least_one(&self, args: &Args<'_>) -> Shards {
        Self::shards_of_all(std::slice::from_ref(self), args)
    }

    pub(crate) fn is_on(&self, shard: ShardId) -> bool {
        let sharding = self.table.sharding();
        sharding.is_some_and(|s| s.shards().contains(&shard))
    }

    /// Appends to `out` the shards that may hold matching rows for these values.
    pub(crate) fn shards(&self, args: &Args<'_>, out: &mut SmallVec<[ShardId; 8]>) {
        let Some(sharding) = self.table.sharding() else {
            return;
        };
        let before = out.len();
        let is_known = self.each_key(args, |key| {
            // A value that no partition accepts is not stored anywhere.
            if let Ok(s) = sharding.shard(key)
                && !out.contains(&s)
            {
                out.push(s);
            }
        });
        if is_known {
            return;
        }
        out.truncate(before);
        // In BETWEEN, the type of one bound affects how the other is compared, so both must be known.
        if let Some((low, high)) = self.bounds
            && let Some(kind) = sharding.group.compiled().key_type(0)
            && let Some((low, high)) = args.key_bounds(low, high, kind)
            && low
                .iter()
                .chain(&high)
                .all(|v| sorts_as_on_servers(v, kind))
        {
            // Strings and UUIDs have a server-specific sort order.
            if let (
                Some(low @ (KeyValue::Number(_) | KeyValue::Time(_))),
                Some(high @ (KeyValue::Number(_) | KeyValue::Time(_))),
            ) = (&low, &high)
                && high < low
            {
                return;
            }
            if let Some(some) = sharding
                .group
                .compiled()
                .shards_between(low.as_ref(), high.as_ref())
            {
                if low.is_none() || high.is_none() || low <= high {
                    out.extend(some);
                }
                return;
            }
        }
        out.extend(sharding.shards().iter().copied());
    }

    /// Visits the keys to which the conditions restrict the table. Returns false if there is no such list, or
    /// if a value cannot be routed exactly, so that any shard may hold it.
    pub(super) fn each_key(&self, args: &Args<'_>, mut visit: impl FnMut(&[KeyValue])) -> bool {
        let (Some(sharding), Some(points)) = (self.table.sharding(), &self.points) else {
            return false;
        };
        let mut is_known = true;
        let are_quoted = OnceCell::new();
        for point in points {
            let mut key: SmallVec<[KeyValue; 2]> = SmallVec::new();
            for (at, (source, column)) in point.iter().zip(&sharding.key).enumerate() {
                let value = args.key_value(*source, &column.kind, KeyUsage::Compare);
                let quoted = || {
                    let columns = are_quoted.get_or_init(|| self.exactly_quoted_columns(args));
                    let id = args
                        .quoted_integer(*source)
                        .filter(|_| columns.contains(&at));
                    id.map(KeyValue::Number)
                };
                match value.ok().or_else(quoted) {
                    Some(v) => key.push(v),
                    // Continue with the other values, so that all those to resolve on a server go in one
                    // request.
                    None => is_known = false,
                }
            }
            if is_known {
                visit(&key);
            }
        }
        is_known
    }

    /// The integer key columns whose values are all quoted integers that servers compare exactly, even if
    /// they are too long for a double. MySQL compares a list as doubles if it mixes strings with other values
    /// or has a value outside the column's range.
    fn exactly_quoted_columns(&self, args: &Args<'_>) -> SmallVec<[usize; 2]> {
        let key = self.table.sharding().map_or(&[][..], |s| &s.key);
        let points = self.points.as_deref().unwrap_or_default();
        // A list may have been written for a joined column of the other signedness.
        let of_both_signs = 0..=i128::from(i64::MAX);
        let is_exact = |at: &usize| {
            let KeyType::Integer { min, max } = key[*at].kind else {
                return false;
            };
            let fits = |n: i128| {
                (min..=max).contains(&n) && (points.len() == 1 || of_both_signs.contains(&n))
            };
            let mut ids = points
                .iter()
                .map(|point| args.quoted_integer(*point.get(*at)?));
            !self.has_row_list && ids.all(|id| id.is_some_and(fits))
        };
        (0..key.len()).filter(is_exact).collect()
    }
}

/// Keys of a `_bin` column are UTF-8 here, but a server sorts by the bytes of the column's character set.
fn sorts_as_on_servers(value: &KeyValue, kind: &KeyType) -> bool {
    match (value, kind) {
        // Control characters sort below the padding of a shorter string. From the first weight above
        // ASCII on, a key differs from every bound.
        (KeyValue::Bytes(text), KeyType::Text { rule, .. })
            if rule.pad_space
                && text
                    .iter()
                    .take_while(|b| **b != u8::MAX)
                    .any(|b| *b < b' ') =>
        {
            false
        }
        (
            KeyValue::Bytes(text),
            KeyType::Text {
                rule, collation, ..
            },
        ) if !rule.fold_ascii => text.is_ascii() || Repertoire::of(collation) != Repertoire::Other,
        _ => true,
    }
}

impl ImpossibleCondition {
    /// True if no row matches with these values.
    pub(crate) fn holds(self, args: &Args<'_>) -> bool {
        let number = |source| match source {
            ValueSource::Literal { .. } => args.count(source),
            _ => None,
        };
        match self {
            ImpossibleCondition::Always => true,
            ImpossibleCondition::IfDifferent(a, b) => {
                number(a).zip(number(b)).is_some_and(|(a, b)| a != b)
            }
            ImpossibleCondition::IfNoRows(rows) => args.count(rows) == Some(0),
            ImpossibleCondition::IfZero(a) => number(a) == Some(0),
        }
    }
}
