//! How large the partitions of ranges and lists are. A server knows the size of its part of a table; a sample
//! of its sharding keys shows how that divides.

use crate::Trouble;
use crate::advice::PartitionWeights;
use crate::conns::Servers;
use crate::names::quoted;
use crate::place::Places;
use catalog::{FunctionKind, JobId, Sharding, Table};
use futures_util::future::try_join_all;
use meta_client::MetaService;
use schema::size::of_table;
use shard::{RowStream, ServerConn, ShardDirectory, ShardError, StreamEnd};
use sql::ident::quote_name;
use std::sync::Arc;
use std::time::Duration;
use wire::command::execute::ParamList;

/// Keys that are taken of each table on each shard: a share is known to about one percent.
const SAMPLE_ROWS: usize = 10_000;
/// Keys that are placed at a time; what is known of texts is kept for a limited number.
const PLACED_AT_ONCE: usize = 500;
/// For the tables of a group together; shardctl waits a little longer for its answer.
const READ_TIME: Duration = Duration::from_secs(60);

/// Bytes by partition of a table group; nothing for HASH, whose slots are of one size.
pub async fn partition_bytes(
    meta: Arc<dyn MetaService>,
    shards: Arc<ShardDirectory>,
    tables: &[Arc<Table>],
) -> Result<PartitionWeights, Trouble> {
    let servers = &Servers {
        shards,
        meta,
        job: JobId(0),
        driver: 0,
    };
    let until = tokio::time::Instant::now() + READ_TIME;
    let mut out = PartitionWeights::new();
    for table in tables.iter().filter(|t| !t.is_view()) {
        let sharding = table.sharding();
        let Some(sharding) = sharding.filter(|s| s.group.kind() != FunctionKind::Hash) else {
            continue;
        };
        let each = sharding.shards().iter().map(|shard| async move {
            on_shard(&mut servers.plain(*shard).await?, table, sharding).await
        });
        let found = tokio::time::timeout_at(until, try_join_all(each)).await;
        let found = found.map_err(|_| {
            let name = &table.name;
            Trouble::new(format!(
                "the keys of {name} take too long to read: move its partitions by name (--partition)"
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

/// Bytes of each partition of a table on one shard.
async fn on_shard(
    conn: &mut ServerConn,
    table: &Table,
    sharding: &Sharding,
) -> Result<Vec<u64>, Trouble> {
    let bytes = of_table(conn, &table.name).await?.map_or(0, |s| s.bytes);
    let key: Vec<_> = sharding.key.iter().map(|c| quote_name(&c.name)).collect();
    let (key, name) = (key.join(", "), quoted(&table.name));
    let sql = format!("SELECT {key} FROM {name} ORDER BY RAND() LIMIT {SAMPLE_ROWS}");
    let none = (&ParamList::default(), &[][..]);
    let mut rows = RowStream::select(conn, sql.as_bytes(), none).await?;
    let mut sample = Vec::new();
    while rows.next(conn).await? {
        sample.push(rows.row().to_vec());
    }
    if let Some(StreamEnd::Err(err)) = rows.end() {
        let (shard, err) = (conn.shard.to_string(), err.clone());
        return Err(ShardError::Server { shard, err }.into());
    }
    let mut out = vec![0; sharding.group.partitions().len()];
    for some in sample.chunks(PLACED_AT_ONCE) {
        // The first round finds the texts that the server has to weigh.
        let places = Places::default();
        for row in some {
            places.partition(sharding, (rows.columns(), row))?;
        }
        places.learn(conn).await?;
        for row in some {
            let at = places.partition(sharding, (rows.columns(), row))?;
            if let Some(sum) = at.and_then(|at| out.get_mut(at)) {
                *sum += bytes / sample.len() as u64;
            }
        }
    }
    Ok(out)
}
