//! Deletes the rows of emptied partitions on one shard, as a pass of the bulk engine.

use super::partition_rows::{LOCK_CODES, has_settled_rows, is_written_by_trigger};
use crate::context::DdlContext;
use crate::failure::DdlFailure;
use bulk::{
    BulkEngine, BulkPart, BulkPass, ChunkRecovery, ChunkSize, ChunkWorker, ChunkedDelete,
    ClusterShards, KeyBound, PartId, ProcessedChunk,
};
use catalog::reshard::ReshardLimits;
use catalog::{JobId, JobState, ShardId, Table};
use errors::{DdlError, PartitionError};
use schema::partition::rows;
use shard::ServerConn;
use std::time::{Duration, Instant};

/// How often a partition is emptied while triggers keep adding rows. Later rows count as written afterwards.
const PASSES_MAX: u32 = 3;
/// Replicas and clients get the rest of the time.
const WORK_PERCENT: u8 = 50;
/// How often a waiting connection is used, so that the server does not close it and free its named lock.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(5);

/// The rows that a job deletes on one shard.
pub(super) struct ExpiringRows<'r> {
    pub job: JobId,
    pub table: &'r Table,
    pub shard: ShardId,
    pub condition: &'r str,
}

struct Expiry<'e, 'x> {
    cx: &'e DdlContext<'x>,
    job: JobId,
    conn: &'e mut ServerConn,
    delete: ChunkedDelete,
    used_at: Instant,
}

fn is_lock_conflict(error: &DdlFailure) -> bool {
    error
        .server_code()
        .is_some_and(|code| LOCK_CODES.contains(&code))
}

impl ChunkWorker for Expiry<'_, '_> {
    type Error = DdlFailure;
    const ROWS_MAX: u32 = 2_000;

    async fn process(
        &mut self,
        low: Option<&KeyBound>,
        size: &mut ChunkSize,
    ) -> Result<ProcessedChunk, DdlFailure> {
        self.used_at = Instant::now();
        Ok(self.delete.next(self.conn, low, size).await?)
    }

    async fn checkpoint_conn(&mut self) -> Result<&mut ServerConn, DdlFailure> {
        Ok(self.conn)
    }

    /// Another connection would not have the named lock.
    fn recover(&mut self, error: &DdlFailure) -> ChunkRecovery {
        if is_lock_conflict(error) {
            ChunkRecovery::Shrink(self.cx.lock_wait_timeout())
        } else {
            ChunkRecovery::Fail
        }
    }

    async fn between_chunks(&mut self, pause: Duration) -> Result<(), DdlFailure> {
        tokio::time::sleep(pause).await;
        let catalog = self.cx.latest_catalog();
        let state = catalog.jobs.get(&self.job).map(|job| job.state);
        if !matches!(state, Some(JobState::Foreground | JobState::Background)) {
            return Err(DdlError::JobCancelled.into());
        }
        if self.used_at.elapsed() > KEEPALIVE_INTERVAL {
            rows::utc_time(self.conn).await?;
            self.used_at = Instant::now();
        }
        Ok(())
    }
}

pub(super) fn expiry_engine(cx: &DdlContext<'_>, job: JobId, shards: Vec<ShardId>) -> BulkEngine {
    let cluster = ClusterShards {
        meta: cx.host.meta().clone(),
        directory: cx.host.directory().clone(),
    };
    let engine = BulkEngine::start(cluster, shards).reporting_to(Some(job));
    engine.set_limits(ReshardLimits {
        work_percent_max: WORK_PERCENT,
        ..ReshardLimits::default()
    });
    engine
}

impl ExpiringRows<'_> {
    /// Deletes the rows, again and again until none is left.
    pub(super) async fn delete(
        self,
        cx: &DdlContext<'_>,
        engine: &BulkEngine,
        conn: &mut ServerConn,
    ) -> Result<(), DdlFailure> {
        let name = &self.table.name;
        let mut expiry = Expiry {
            cx,
            job: self.job,
            delete: ChunkedDelete::new(conn, self.table, self.condition).await?,
            conn,
            used_at: Instant::now(),
        };
        let mut part = BulkPart {
            id: PartId::of(BulkPass::PartitionExpiry, self.table.id),
            shard: self.shard,
            job: expiry.delete.needs_checkpoints().then_some(self.job),
            size: expiry.delete.size(expiry.conn).await?,
        };
        for passes in 1.. {
            match engine.run_part(&part, &mut expiry).await {
                Err(error) if is_lock_conflict(&error) => {
                    return Err(PartitionError::PartitionLockTimeout.into());
                }
                done => done?,
            };
            let is_refilled = passes >= PASSES_MAX && is_written_by_trigger(cx, name);
            if is_refilled || !has_settled_rows(cx, expiry.conn, name, self.condition).await? {
                break;
            }
            // The checkpoint says that the pass is complete.
            part.job = None;
        }
        Ok(())
    }
}
