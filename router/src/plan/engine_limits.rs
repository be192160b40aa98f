//! Refuses statements that need a capability which one of their table's shards lacks.

use crate::Refusal;
use catalog::{Capability, Catalog, Placement, ShardId, Table};
use errors::PostgresError;

/// An operation on a table that not every engine supports.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TableFeature {
    /// CREATE TRIGGER.
    Triggers,
    /// LOCK TABLES.
    Locking,
    /// CHECKSUM TABLE.
    Checksum,
    /// A CREATE TABLE ... SELECT that is forwarded whole. Its rows would end up on the dialect shard.
    ForwardedCreateSelect,
    /// CREATE OR REPLACE. It might replace only the definition on the dialect shard.
    Replacement,
}

impl TableFeature {
    /// Refuses the feature unless a table with this placement supports it.
    pub fn require(self, catalog: &Catalog, placement: &Placement) -> Result<(), Refusal> {
        let capability = match self {
            // The native copies suffice: they have all rows, and every writer starts on the first of them.
            Self::Locking | Self::Checksum if *placement == Placement::Reference => return Ok(()),
            Self::Triggers => Capability::StoredObjects,
            _ => Capability::NativeSql,
        };
        if catalog.placement_has(placement, capability) {
            return Ok(());
        }
        refuse(match self {
            Self::Triggers => "triggers",
            Self::Locking => "locking tables (dump with --single-transaction --skip-add-locks)",
            Self::Checksum => "table checksums",
            Self::ForwardedCreateSelect => {
                "this form of CREATE TABLE ... SELECT (use INSERT ... SELECT)"
            }
            Self::Replacement => "CREATE OR REPLACE of an existing table (drop the table first)",
        })
    }
}

/// Refuses to put a table's partitions on the shards `after` if that would create or drop the table on one.
pub fn check_partition_shards(
    catalog: &Catalog,
    table: &Table,
    after: &[ShardId],
) -> Result<(), Refusal> {
    let before = catalog.native_shards_and(table.sharding().map_or(&[], |s| s.shards()));
    if before == catalog.native_shards_and(after) {
        return Ok(());
    }
    refuse("gaining its first partition of a table or losing its last, except by shardctl reshard")
}

/// Refuses to check a unique key by searching shards that hide uncommitted rows from locking reads: two
/// racing writers would both succeed.
pub fn check_key_search(catalog: &Catalog, table: &Table, key: &str) -> Result<(), Refusal> {
    if table.sharding().is_none() || catalog.placement_has(&table.placement, Capability::InnoDb) {
        return Ok(());
    }
    let key = key.to_string();
    let table = table.name.to_string();
    Err(PostgresError::PostgresUncheckedKey { key, table }.into())
}

fn refuse(what: &str) -> Result<(), Refusal> {
    let what = what.to_string();
    Err(PostgresError::NotOnPostgres { what }.into())
}
