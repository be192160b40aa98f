//! Selects the tables whose restrictions in mode `compensating` only a shard can tell. Asking a shard takes
//! several statements, which ordinary tables should not cost.

use catalog::{Capability, Catalog, Placement, ShardId, Table, TableName};
use shard::{ServerConn, ShardError};
use std::collections::BTreeSet;

/// Before MariaDB 11.4, information_schema shows a period only as its implicit CHECK constraint.
const TEMPORAL_CANDIDATES: &str = "SELECT TABLE_SCHEMA, TABLE_NAME FROM information_schema.TABLES \
    WHERE TABLE_SCHEMA <> 'shardwright_sys' AND TABLE_TYPE = 'SYSTEM VERSIONED' UNION ALL \
    SELECT CONSTRAINT_SCHEMA, TABLE_NAME FROM information_schema.CHECK_CONSTRAINTS \
    WHERE CONSTRAINT_SCHEMA <> 'shardwright_sys' AND CHECK_CLAUSE LIKE '%` < `%'";

/// Describes a restricted table to the user.
pub fn announcement(table: &TableName, why: &str) -> String {
    format!(
        "a distributed transaction can make some or all changes to {table} only on the first shard that it \
         writes: {why}"
    )
}

/// Returns a shard on which the table needs an undo log; `None` for a view, and for a table that is only on
/// PostgreSQL or on an external server.
pub fn logging_shard(catalog: &Catalog, table: &Table) -> Option<ShardId> {
    let has_rows = |shard: &ShardId| match &table.placement {
        Placement::Single(only) => only == shard,
        Placement::Sharded(sharding) => sharding.shards().contains(shard),
        Placement::Reference => true,
        Placement::View(_) => false,
    };
    let shard = catalog
        .shards_with(Capability::NativeSql)
        .into_iter()
        .find(has_rows);
    shard.filter(|_| !table.is_view())
}

/// Returns true if a restriction may depend on the table's engine, or on an index over a generated column.
pub fn is_candidate(table: &Table) -> bool {
    let mut columns = table.definition.columns.iter();
    table.definition.non_transactional || columns.any(|column| column.generated.is_some())
}

/// Lists the tables of a MariaDB server that are system-versioned or may have a period.
pub async fn temporal_candidates(conn: &mut ServerConn) -> Result<BTreeSet<TableName>, ShardError> {
    let rows = conn.rows_of(TEMPORAL_CANDIDATES).await?;
    let name = |row: Vec<String>| {
        let [database, table] = <[String; 2]>::try_from(row).ok()?;
        Some(TableName::new(database, table))
    };
    Ok(rows.into_iter().filter_map(name).collect())
}
