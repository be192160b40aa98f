//! Which rows of the shards' binlogs belong in the stream.

use crate::model::{Catalog, Placement, ShardId, Table, TableName};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The shards whose changes to a table count.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum RowOrigin {
    /// A sharded table.
    AllShards,
    /// An unsharded table.
    Shard(ShardId),
    /// One copy of a reference table.
    Reference(ShardId),
}

/// The shards and tables at one point of the stream. Rows of other tables are dropped.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "LayoutChange", into = "LayoutChange")]
pub struct StreamLayout {
    /// The shards whose binlogs are read.
    pub shards: BTreeSet<ShardId>,
    /// The tables, by the names under which the shards store and log them.
    pub tables: BTreeMap<TableName, RowOrigin>,
}

/// The difference between two layouts. Concurrent barriers concern different tables, so the stream may have
/// them in another order than the catalog.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LayoutChange {
    /// Shards that are read from now on.
    pub added_shards: BTreeSet<ShardId>,
    /// Shards that are no longer read.
    pub removed_shards: BTreeSet<ShardId>,
    /// Tables that are new, or have another origin.
    pub put_tables: Vec<(TableName, RowOrigin)>,
    /// Tables that leave the stream.
    pub removed_tables: Vec<TableName>,
}

impl StreamLayout {
    /// Returns the layout of a catalog.
    pub fn of(catalog: &Catalog) -> StreamLayout {
        let tables = catalog.visible_tables();
        let tables =
            tables.filter_map(|table| Some((table.name.clone(), RowOrigin::of(catalog, table)?)));
        StreamLayout {
            shards: catalog.shards.keys().copied().collect(),
            tables: tables.chain(filling_tables(catalog)).collect(),
        }
    }

    /// Returns true if the changes that `shard` logs for `table` belong in the stream.
    pub fn includes(&self, table: &TableName, shard: ShardId) -> bool {
        match self.tables.get(table) {
            Some(RowOrigin::AllShards) => true,
            Some(RowOrigin::Shard(origin) | RowOrigin::Reference(origin)) => *origin == shard,
            None => false,
        }
    }

    /// Returns the shard that supplies the rows of a reference table; `None` for other tables.
    pub fn only_source(&self, table: &TableName) -> Option<ShardId> {
        match self.tables.get(table)? {
            RowOrigin::Reference(shard) => Some(*shard),
            RowOrigin::AllShards | RowOrigin::Shard(_) => None,
        }
    }

    /// Applies the change of a barrier.
    pub fn apply(&mut self, change: &LayoutChange) {
        self.shards
            .retain(|shard| !change.removed_shards.contains(shard));
        self.shards.extend(&change.added_shards);
        for table in &change.removed_tables {
            self.tables.remove(table);
        }
        self.tables.extend(change.put_tables.iter().cloned());
    }

    /// Returns the change that leads to `next`.
    pub(super) fn change_to(&self, mut next: StreamLayout) -> LayoutChange {
        let removed = self
            .tables
            .keys()
            .filter(|name| !next.tables.contains_key(name));
        let removed_tables = removed.cloned().collect();
        next.tables
            .retain(|name, origin| self.tables.get(name) != Some(&*origin));
        LayoutChange {
            added_shards: &next.shards - &self.shards,
            removed_shards: &self.shards - &next.shards,
            put_tables: next.tables.into_iter().collect(),
            removed_tables,
        }
    }
}

impl LayoutChange {
    /// Returns true if the layout stays as it is.
    pub fn is_empty(&self) -> bool {
        *self == LayoutChange::default()
    }
}

impl From<LayoutChange> for StreamLayout {
    fn from(change: LayoutChange) -> Self {
        let mut layout = StreamLayout::default();
        layout.apply(&change);
        layout
    }
}

impl From<StreamLayout> for LayoutChange {
    fn from(layout: StreamLayout) -> Self {
        StreamLayout::default().change_to(layout)
    }
}

impl RowOrigin {
    /// Returns `None` for a view, and for a table on an external server.
    pub fn of(catalog: &Catalog, table: &Table) -> Option<RowOrigin> {
        match &table.placement {
            _ if table.is_view() => None,
            Placement::Sharded(_) => Some(RowOrigin::AllShards),
            Placement::Reference => Some(RowOrigin::Reference(*catalog.shards.keys().next()?)),
            Placement::Single(shard) => Some(RowOrigin::Shard(catalog.shards.get(shard)?.id)),
            Placement::View(_) => None,
        }
    }
}

/// Returns the tables that CREATE TABLE ... SELECT is filling.
pub(super) fn filling_tables(catalog: &Catalog) -> impl Iterator<Item = (TableName, RowOrigin)> {
    catalog.jobs.values().filter_map(|job| {
        let origin = job.streamed()?.filling?;
        Some((job.objects.first()?.clone(), origin))
    })
}
