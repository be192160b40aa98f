//! Row counts and sizes of sharded tables, summed over their shards. Shards are queried outside the session's
//! transaction but with its account, which sees only the tables that the user may see.

use crate::exec::backend::side_connections::run_on_shard;
use crate::session::{ExecError, Session};
use catalog::{Capability, Catalog, Placement, ShardId, TableName};
use futures_util::future::try_join_all;
use router::analyze::system_tables::table_sizes::{
    SIZE_COLUMNS, SizedObject, TotalSizes, partition_expression,
};
use shard::ServerConn;
use shard::commands::table_sizes::{SizeQuery, SizeRow};
use std::collections::BTreeSet;

/// Returns the total sizes of the sharded tables among `tables`, for the rows of the information_schema
/// table `schema_table`. Fails if a shard does not respond.
pub(crate) async fn totals(
    session: &Session,
    catalog: &Catalog,
    schema_table: &str,
    tables: &[TableName],
) -> Result<TotalSizes, ExecError> {
    let Some(partition) = partition_expression(schema_table) else {
        return Ok(TotalSizes::new());
    };
    let shards_of = |name: &TableName| match catalog
        .tables
        .get(name)
        .filter(|t| !t.is_view())
        .map(|t| &t.placement)
    {
        Some(Placement::Sharded(sharding)) => sharding.shards(),
        Some(Placement::Single(shard)) if !catalog.shard_has(*shard, Capability::SystemTables) => {
            std::slice::from_ref(shard)
        }
        _ => &[],
    };
    let sharded = Vec::from_iter(tables.iter().filter(|t| !shards_of(t).is_empty()));
    let mode = session.worker.default_mode().0;
    let query = SizeQuery {
        schema_table,
        partition,
        columns: &SIZE_COLUMNS.map(|c| c.0),
    };
    let shards: BTreeSet<ShardId> = sharded.iter().flat_map(|t| shards_of(t)).copied().collect();
    let sizes = async |conn: &mut ServerConn| conn.sizes_of(&sharded, query, mode).await;
    let results = try_join_all(
        shards
            .iter()
            .map(|shard| run_on_shard(session, *shard, &sizes)),
    );
    let mut totals = TotalSizes::new();
    for (shard, rows) in shards.iter().zip(results.await?) {
        for SizeRow {
            table,
            partition,
            sizes,
        } in rows
        {
            if shards_of(&table).contains(shard) {
                let sums = totals.entry(SizedObject { table, partition }).or_default();
                for (sum, size) in sums.iter_mut().zip(sizes) {
                    *sum = sum.saturating_add(size);
                }
            }
        }
    }
    Ok(totals)
}
