//! Table definitions as read from the shards, and the shards that hold a table.

use catalog::{Catalog, Placement, ShardId};
use schema::TableInfos;
use std::collections::BTreeMap;

/// The table definitions of one shard, by database.
pub(crate) type ShardTables = BTreeMap<String, TableInfos>;

/// Returns the shards that hold a table's rows or a view's definition.
pub(crate) fn holders(catalog: &Catalog, placement: &Placement) -> Vec<ShardId> {
    match placement {
        Placement::Single(s) | Placement::View(s) => vec![*s],
        Placement::Reference => catalog.shard_ids(),
        Placement::Sharded(s) => s.shards().to_vec(),
    }
}
