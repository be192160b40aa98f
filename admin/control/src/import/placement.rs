//! Checks that every row of an imported table is on the shard that its rule requires, as a pass of the bulk
//! engine.

use super::rows::{describe_key, key_value};
use super::target::VerifyError;
use crate::Cluster;
use bulk::primary_key::PrimaryKey;
use bulk::{
    BulkEngine, BulkPart, BulkPass, ChunkRecovery, ChunkSize, ChunkWorker, ClusterShards, KeyBound,
    PartId, PartSize, ProcessedChunk, TableScan,
};
use catalog::{Catalog, JobId, ShardId, Sharding, Table, TableName};
use shard::ServerConn;
use sql::ident::quote_name;

/// Verifies the rows on these shards, and returns their number.
pub(super) async fn check_placement(
    cluster: &Cluster,
    table: &Table,
    shards: Vec<ShardId>,
    job: Option<JobId>,
) -> Result<u64, VerifyError> {
    let servers = ClusterShards {
        meta: cluster.meta.clone(),
        directory: cluster.shards.clone(),
    };
    let catalog = cluster.catalog();
    let table = table.clone();
    bulk::thread::run(async move || {
        let Some(sharding) = table.sharding() else {
            return Ok(0);
        };
        let scan = PrimaryKey::of(&table.definition).ok().map(|key| TableScan {
            from: table.name.quoted(),
            key,
            filter: None,
            large_bytes: None,
        });
        let part = |shard: &ShardId| {
            let part = BulkPart {
                id: PartId::of(BulkPass::PlacementCheck, table.id),
                shard: *shard,
                job,
                size: PartSize::LikeTable(table.name.clone()),
            };
            let check = PlacementCheck {
                servers: &servers,
                conn: None,
                scan: scan.as_ref(),
                rule: RuleOnShard {
                    catalog: &catalog,
                    name: &table.name,
                    sharding,
                    shard: *shard,
                },
                has_misplaced_row: false,
            };
            (part, check)
        };
        let mut parts = Vec::from_iter(shards.iter().map(part));
        let engine = BulkEngine::start(servers.clone(), shards).reporting_to(job);
        engine.run(&mut parts).await
    })
    .await
}

#[derive(Clone, Copy)]
struct RuleOnShard<'r> {
    catalog: &'r Catalog,
    name: &'r TableName,
    sharding: &'r Sharding,
    shard: ShardId,
}

impl RuleOnShard<'_> {
    /// Fails unless a row with these values of the sharding key belongs on the shard.
    fn check(self, row: &[Option<Vec<u8>>]) -> Result<(), String> {
        let name = self.name;
        let here = self.catalog.shard_name(self.shard);
        let values = row.iter().zip(&self.sharding.key);
        let key = values.map(|(value, column)| key_value(value.as_deref(), &column.kind));
        let key: Result<Vec<_>, _> = key.collect();
        let key = key.map_err(|e| format!("{name} on {here}: key {}: {e}", describe_key(row)))?;
        match self.sharding.shard(&key) {
            Ok(shard) if shard == self.shard => Ok(()),
            Ok(shard) => Err(format!(
                "the row of {name} with key {} is on {here}, but the rule places it on {}",
                describe_key(row),
                self.catalog.shard_name(shard)
            )),
            Err(_) => Err(format!(
                "the row of {name} with key {} on {here} matches no partition of the rule",
                describe_key(row)
            )),
        }
    }
}

struct PlacementCheck<'c> {
    servers: &'c ClusterShards,
    conn: Option<ServerConn>,
    /// `None` for a table without a usable key, which is one chunk.
    scan: Option<&'c TableScan>,
    rule: RuleOnShard<'c>,
    has_misplaced_row: bool,
}

impl ChunkWorker for PlacementCheck<'_> {
    type Error = VerifyError;
    const ROWS_MAX: u32 = 20_000;

    async fn process(
        &mut self,
        low: Option<&KeyBound>,
        size: &mut ChunkSize,
    ) -> Result<ProcessedChunk, VerifyError> {
        let rule = self.rule;
        let scan = self.scan;
        let conn = self.checkpoint_conn().await?;
        let end = match scan {
            Some(scan) => scan.chunk_end(conn, low, None, size).await?,
            None => None,
        };
        let columns = Vec::from_iter(rule.sharding.key.iter().map(|k| quote_name(&k.name)));
        let mut sql = format!("SELECT {} FROM {}", columns.join(", "), rule.name.quoted());
        sql.extend(scan.map(|scan| format!(" WHERE {}", scan.condition(low, end.as_ref()))));
        let mut rows = 0;
        let mut is_misplaced = false;
        let scanned = conn.scan(&sql, |row| {
            rows += 1;
            rule.check(&row)
                .inspect_err(|_| is_misplaced = true)
                .map_err(VerifyError)
        });
        let scanned = scanned.await;
        self.has_misplaced_row = is_misplaced;
        scanned.map(|()| ProcessedChunk { end, rows })
    }

    async fn checkpoint_conn(&mut self) -> Result<&mut ServerConn, VerifyError> {
        Ok(match &mut self.conn {
            Some(conn) => conn,
            closed => {
                let mut conn = self.servers.connect(self.rule.shard).await?;
                // TIMESTAMP keys are placed by their value in UTC.
                conn.run("SET time_zone = '+00:00'").await?;
                closed.insert(conn)
            }
        })
    }

    fn recover(&mut self, _: &VerifyError) -> ChunkRecovery {
        self.conn = None;
        if self.has_misplaced_row {
            ChunkRecovery::Fail
        } else {
            ChunkRecovery::Repeat
        }
    }
}
