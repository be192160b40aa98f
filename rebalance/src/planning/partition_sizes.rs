//! Estimates the sizes of RANGE and LIST partitions. A server reports the size of its part of a table, and a
//! sample of the sharding keys shows how that divides.

use crate::ReshardError;
use crate::model::row_placement::RowPlacer;
use crate::planning::balancing::PartitionWeights;
use crate::server::connections::Servers;
use catalog::{FunctionKind, Sharding, Table};
use futures_util::future::try_join_all;
use meta_client::MetaService;
use schema::size::table_size;
use shard::{RowStream, ServerConn, ShardDirectory};
use sql::ident::quote_name;
use std::sync::Arc;
use std::time::Duration;

/// Keys sampled per table and shard, which gives each share to within about one percent.
const SAMPLE_ROWS: usize = 10_000;
/// Keys placed per batch: the cache of collation weights is bounded.
const PLACED_AT_ONCE: usize = 500;
/// Time limit for all tables of a group; shardctl waits slightly longer for its response.
const READ_TIMEOUT: Duration = Duration::from_secs(60);

/// Returns the estimated bytes per partition of a table group; empty for HASH, whose slots are equal in size.
/// Fails if sampling takes too long.
pub async fn partition_bytes(
    meta: Arc<dyn MetaService>,
    shards: Arc<ShardDirectory>,
    tables: &[Arc<Table>],
) -> Result<PartitionWeights, ReshardError> {
    let servers = &Servers::without_job(meta, shards);
    let until = tokio::time::Instant::now() + READ_TIMEOUT;
    let mut out = PartitionWeights::new();
    for table in tables.iter().filter(|t| !t.is_view()) {
        let sharding = table.sharding();
        let Some(sharding) = sharding.filter(|s| s.group.kind() != FunctionKind::Hash) else {
            continue;
        };
        let each = sharding.shards().iter().map(|shard| async move {
            on_shard(&mut servers.connect(*shard).await?, table, sharding).await
        });
        let found = tokio::time::timeout_at(until, try_join_all(each)).await;
        let found = found.map_err(|_| {
            let name = &table.name;
            ReshardError::new(format!(
                "sampling the keys of {name} takes too long: move its partitions by name (--partition)"
            ))
        })??;
        for bytes in found {
            for (partition, bytes) in sharding.group.partitions().iter().zip(bytes) {
                *out.entry(partition.name.clone()).or_default() += bytes;
            }
        }
    }
    Ok(out)
}

/// Estimates the bytes of each partition of a table on one shard.
async fn on_shard(
    conn: &mut ServerConn,
    table: &Table,
    sharding: &Sharding,
) -> Result<Vec<u64>, ReshardError> {
    let bytes = table_size(conn, &table.name).await?.map_or(0, |s| s.bytes);
    let key: Vec<_> = sharding.key.iter().map(|c| quote_name(&c.name)).collect();
    let key = key.join(", ");
    let name = table.name.quoted();
    let sql = format!("SELECT {key} FROM {name} ORDER BY RAND() LIMIT {SAMPLE_ROWS}");
    let mut rows = RowStream::select(conn, &sql).await?;
    let sample = rows.read_all(conn).await?;
    let mut out = vec![0; sharding.group.partitions().len()];
    for some in sample.chunks(PLACED_AT_ONCE) {
        // The first pass collects the strings whose collation weights must be fetched.
        let placer = RowPlacer::default();
        for row in some {
            placer.partition(sharding, rows.columns(), row)?;
        }
        placer.learn(conn).await?;
        for row in some {
            let at = placer.partition(sharding, rows.columns(), row)?;
            if let Some(sum) = at.and_then(|at| out.get_mut(at)) {
                *sum += bytes / sample.len() as u64;
            }
        }
    }
    Ok(out)
}
