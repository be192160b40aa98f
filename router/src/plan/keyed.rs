//! Which shards may hold rows of a table, by what the conditions say of its sharding key.

use super::forward::{Keyed, Shards};
use crate::analyze::Analysis;
use crate::analyze::instance::TableInstanceId;
use crate::args::{Args, Source};
use catalog::text::Repertoire;
use catalog::{KeyType, KeyValue, ShardId, Use};
use smallvec::SmallVec;
use std::sync::Arc;

impl Keyed {
    /// What is known of the key of an instance; `None` unless its table is sharded.
    pub(super) fn of(a: &Analysis<'_>, i: TableInstanceId) -> Option<Self> {
        a.instances[i].sharding()?;
        Some(Self {
            table: a.instances[i].table()?.clone(),
            points: a.facts.points(i, a.key_width(i)),
            bounds: a.facts.bounds(i),
        })
    }

    /// The shards that may hold its rows, ascending; if none does, one that finds nothing.
    pub(super) fn at_least_one(&self, args: &Args<'_>) -> Shards {
        let mut shards = Shards::new();
        self.shards(args, &mut shards);
        shards.sort_unstable();
        shards.dedup();
        if shards.is_empty() {
            shards.extend(
                self.table
                    .sharding()
                    .and_then(|s| s.shards().first().copied()),
            );
        }
        shards
    }

    /// A table of which nothing is known.
    pub(super) fn everywhere(table: Arc<catalog::Table>) -> Self {
        Self {
            table,
            points: None,
            bounds: None,
        }
    }

    pub(super) fn is_on(&self, shard: ShardId) -> bool {
        let sharding = self.table.sharding();
        sharding.is_some_and(|s| s.shards().contains(&shard))
    }

    /// Adds the shards that may hold rows of this table for these values.
    pub(super) fn shards(&self, args: &Args<'_>, out: &mut SmallVec<[ShardId; 8]>) {
        let Some(sharding) = self.table.sharding() else {
            return;
        };
        if let Some(points) = &self.points
            && self.by_points(points, args, out).is_some()
        {
            return;
        }
        if let Some((low, high)) = self.bounds
            && let Some(kind) = sharding.group.compiled().key_type(0)
        {
            let mut is_known = true;
            let mut value = |s: Option<Source>| {
                let value = args.key_value(s?, kind, Use::Compare);
                is_known &= value.as_ref().is_ok_and(|v| sorts_as_on_servers(v, kind));
                value.ok()
            };
            let (low, high) = (value(low), value(high));
            if !is_known {
                // In BETWEEN one bound decides how the other compares.
                out.extend(sharding.shards().iter().copied());
                return;
            }
            // Texts and UUIDs have orders of the server's own.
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

    /// `None` if a value cannot be placed exactly; then every shard may hold it.
    fn by_points(
        &self,
        points: &[SmallVec<[Source; 2]>],
        args: &Args<'_>,
        out: &mut SmallVec<[ShardId; 8]>,
    ) -> Option<()> {
        let sharding = self.table.sharding()?;
        let (before, mut is_known) = (out.len(), true);
        for point in points {
            let mut key: SmallVec<[KeyValue; 2]> = SmallVec::new();
            for (source, column) in point.iter().zip(&sharding.key) {
                match args.key_value(*source, &column.kind, Use::Compare) {
                    Ok(v) => key.push(v),
                    // The others are looked at all the same: what is asked of a server is asked at once.
                    Err(_) => is_known = false,
                }
            }
            if !is_known {
                continue;
            }
            // A value that no partition takes is stored nowhere.
            if let Ok(s) = sharding.shard(&key)
                && !out.contains(&s)
            {
                out.push(s);
            }
        }
        if !is_known {
            out.truncate(before);
        }
        is_known.then_some(())
    }
}

/// Keys of a `_bin` column are UTF-8 here; a server sorts the bytes of the column's own character set.
fn sorts_as_on_servers(value: &KeyValue, kind: &KeyType) -> bool {
    match (value, kind) {
        (
            KeyValue::Bytes(text),
            KeyType::Text {
                rule, collation, ..
            },
        ) if !rule.fold_ascii => text.is_ascii() || Repertoire::of(collation) != Repertoire::Other,
        _ => true,
    }
}
