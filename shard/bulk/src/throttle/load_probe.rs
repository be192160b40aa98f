//! Finds out whether a shard is overloaded, or one of its replicas lags.

use super::replica_lag::Replicas;
use crate::{ClusterShards, commit_probe};
use catalog::ShardId;
use catalog::reshard::ReshardLimits;
use shard::{ServerConn, ShardError};
use std::time::Instant;

/// Probes one shard.
pub(super) struct LoadProbe<'s> {
    shards: &'s ClusterShards,
    shard: ShardId,
    conn: Option<ServerConn>,
    replicas: Replicas<'s>,
}

impl<'s> LoadProbe<'s> {
    pub(super) fn new(shards: &'s ClusterShards, shard: ShardId) -> Self {
        Self {
            shards,
            shard,
            conn: None,
            replicas: Replicas::new(shards, shard),
        }
    }

    /// Describes the first limit that the shard exceeds. One that cannot be probed holds nothing back: the
    /// chunks that need it report the error.
    pub(super) async fn find_overload(&mut self, limits: &ReshardLimits) -> Option<String> {
        if limits.threads_running_max == 0
            && limits.replica_lag_s_max == 0
            && limits.commit_ms_max == 0
        {
            return None;
        }
        let found = self.probe(limits).await;
        self.conn.take_if(|_| found.is_err());
        found.ok().flatten()
    }

    async fn probe(&mut self, limits: &ReshardLimits) -> Result<Option<String>, ShardError> {
        let conn = match &mut self.conn {
            Some(conn) => conn,
            closed => closed.insert(self.shards.connect(self.shard).await?),
        };
        let name = conn.shard.clone();
        let running = threads_running(conn).await?;
        if limits.threads_running_max > 0 && running > limits.threads_running_max.into() {
            return Ok(Some(format!("{name} has too many running threads")));
        }
        let began = Instant::now();
        if limits.commit_ms_max > 0 && !conn.is_external && commit_probe(conn).await.is_ok() {
            let ms = began.elapsed().as_millis();
            if ms > limits.commit_ms_max.into() {
                return Ok(Some(format!("a commit takes {ms} ms on {name}")));
            }
        }
        if limits.replica_lag_s_max == 0 {
            return Ok(None);
        }
        let lagging = self
            .replicas
            .find_lagging(conn, limits.replica_lag_s_max)
            .await;
        Ok(lagging
            .map(|(replica, lag_s)| format!("{replica}, a replica of {name}, is {lag_s} s behind")))
    }
}

async fn threads_running(conn: &mut ServerConn) -> Result<u64, ShardError> {
    let rows = conn
        .rows_of("SHOW GLOBAL STATUS LIKE 'Threads_running'")
        .await?;
    let running = rows.first().and_then(|row| row.get(1)?.parse().ok());
    Ok(running.unwrap_or_default())
}
