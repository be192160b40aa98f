//! Deletes the rows of emptied partitions on one shard, as a pass of the bulk engine.

use crate::ddl::DdlExecutor;
use crate::session::ExecError;
use bulk::{
    BulkEngine, BulkPart, BulkPass, ChunkRecovery, ChunkSize, ChunkWorker, ChunkedDelete,
    ClusterShards, KeyBound, PartId, ProcessedChunk,
};
use catalog::reshard::ReshardLimits;
use catalog::{JobId, JobState, ShardId, Table};
use errors::number::{ER_LOCK_DEADLOCK, ER_LOCK_WAIT_TIMEOUT, ER_QUERY_INTERRUPTED};
use errors::{DdlError, PartitionError};
use schema::partition::rows;
use shard::ServerConn;
use std::time::{Duration, Instant};

/// The errors of a statement that has waited for a row lock or a global row lock.
pub(super) const LOCK_CODES: [u16; 3] =
    [ER_LOCK_WAIT_TIMEOUT, ER_LOCK_DEADLOCK, ER_QUERY_INTERRUPTED];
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
    executor: &'e DdlExecutor<'x>,
    job: JobId,
    conn: &'e mut ServerConn,
    delete: ChunkedDelete,
    used_at: Instant,
}

fn is_lock_conflict(error: &ExecError) -> bool {
    matches!(error, ExecError::Server(err) if LOCK_CODES.contains(&err.code))
}

impl ChunkWorker for Expiry<'_, '_> {
    type Error = ExecError;
    const ROWS_MAX: u32 = 2_000;

    async fn process(
        &mut self,
        low: Option<&KeyBound>,
        size: &mut ChunkSize,
    ) -> Result<ProcessedChunk, ExecError> {
        self.used_at = Instant::now();
        Ok(self.delete.next(self.conn, low, size).await?)
    }

    async fn checkpoint_conn(&mut self) -> Result<&mut ServerConn, ExecError> {
        Ok(self.conn)
    }

    /// Another connection would not have the named lock.
    fn recover(&mut self, error: &ExecError) -> ChunkRecovery {
        if is_lock_conflict(error) {
            ChunkRecovery::Shrink(self.executor.lock_wait_timeout())
        } else {
            ChunkRecovery::Fail
        }
    }

    async fn between_chunks(&mut self, pause: Duration) -> Result<(), ExecError> {
        tokio::time::sleep(pause).await;
        let catalog = self.executor.worker.shared.catalog();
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

impl DdlExecutor<'_> {
    pub(super) fn expiry_engine(&self, job: JobId, shards: Vec<ShardId>) -> BulkEngine {
        let cluster = ClusterShards {
            meta: self.worker.shared.meta.clone(),
            directory: self.worker.shared.directory.clone(),
        };
        let engine = BulkEngine::start(cluster, shards).reporting_to(Some(job));
        engine.set_limits(ReshardLimits {
            work_percent_max: WORK_PERCENT,
            ..ReshardLimits::default()
        });
        engine
    }

    /// Deletes the rows, again and again until none is left.
    pub(super) async fn delete_rows(
        &self,
        engine: &BulkEngine,
        conn: &mut ServerConn,
        rows: ExpiringRows<'_>,
    ) -> Result<(), ExecError> {
        let name = &rows.table.name;
        let mut expiry = Expiry {
            executor: self,
            job: rows.job,
            delete: ChunkedDelete::new(conn, rows.table, rows.condition).await?,
            conn,
            used_at: Instant::now(),
        };
        let mut part = BulkPart {
            id: PartId::of(BulkPass::PartitionExpiry, rows.table.id),
            shard: rows.shard,
            job: expiry.delete.needs_checkpoints().then_some(rows.job),
            size: expiry.delete.size(expiry.conn).await?,
        };
        for passes in 1.. {
            match engine.run_part(&part, &mut expiry).await {
                Err(error) if is_lock_conflict(&error) => {
                    return Err(PartitionError::PartitionLockTimeout.into());
                }
                done => done?,
            };
            let is_refilled = passes >= PASSES_MAX && self.is_written_by_trigger(name);
            if is_refilled
                || !self
                    .has_settled_rows(expiry.conn, name, rows.condition)
                    .await?
            {
                break;
            }
            // The checkpoint says that the pass is complete.
            part.job = None;
        }
        Ok(())
    }
}
