//! Shard pruning: which shards may hold rows of a table, given the conditions on its sharding key.

use crate::analyze::Analysis;
use crate::analyze::instance::TableInstanceId;
use crate::args::{Args, ValueSource};
use crate::plan::query_plan::{KeyedTable, Shards};
use catalog::text::Repertoire;
use catalog::{KeyType, KeyUsage, KeyValue, ShardId};
use smallvec::SmallVec;
use std::sync::Arc;

impl KeyedTable {
    /// The key conditions of a table instance; `None` if the table is not sharded.
    pub(crate) fn of(a: &Analysis<'_>, i: TableInstanceId) -> Option<Self> {
        a.instances[i].sharding()?;
        Some(Self {
            table: a.instances[i].table()?.clone(),
            points: a.constraints.points(i, a.key_width(i)),
            bounds: a.constraints.bounds(i),
        })
    }

    /// The shards that may hold matching rows, in ascending order. If there are none, one shard that will
    /// return no rows.
    pub(crate) fn at_least_one(&self, args: &Args<'_>) -> Shards {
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

    /// A table without conditions on its key.
    pub(crate) fn everywhere(table: Arc<catalog::Table>) -> Self {
        Self {
            table,
            points: None,
            bounds: None,
        }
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
        if let Some(points) = &self.points
            && self.by_points(points, args, out).is_some()
        {
            return;
        }
        if let Some((low, high)) = self.bounds
            && let Some(kind) = sharding.group.compiled().key_type(0)
        {
            let mut is_known = true;
            let mut value = |s: Option<ValueSource>| {
                let value = args.key_value(s?, kind, KeyUsage::Compare);
                is_known &= value.as_ref().is_ok_and(|v| sorts_as_on_servers(v, kind));
                value.ok()
            };
            let (low, high) = (value(low), value(high));
            if !is_known {
                // In BETWEEN, the type of one bound affects how the other is compared.
                out.extend(sharding.shards().iter().copied());
                return;
            }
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

    /// Appends the shards of `points`. `None` if a value cannot be routed exactly, so that any shard may hold
    /// it.
    fn by_points(
        &self,
        points: &[SmallVec<[ValueSource; 2]>],
        args: &Args<'_>,
        out: &mut SmallVec<[ShardId; 8]>,
    ) -> Option<()> {
        let sharding = self.table.sharding()?;
        let (before, mut is_known) = (out.len(), true);
        for point in points {
            let mut key: SmallVec<[KeyValue; 2]> = SmallVec::new();
            for (source, column) in point.iter().zip(&sharding.key) {
                match args.key_value(*source, &column.kind, KeyUsage::Compare) {
                    Ok(v) => key.push(v),
                    // Continue with the other values, so that all those to resolve on a server go in one
                    // request.
                    Err(_) => is_known = false,
                }
            }
            if !is_known {
                continue;
            }
            // A value that no partition accepts is not stored anywhere.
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

/// Keys of a `_bin` column are UTF-8 here, but a server sorts by the bytes of the column's character set.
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
