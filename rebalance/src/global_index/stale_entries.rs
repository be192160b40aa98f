//! Counts or removes the index entries that have no row, as a pass of the bulk engine.

use super::error::IndexError;
use super::key_access::{KeyAccess, LOCKED_VALUES_MAX};
use super::key_reader::{BATCH_VALUES, CHUNK_ROWS};
use bulk::{
    BulkEngine, BulkPass, ChunkRecovery, ChunkSize, ChunkWorker, KeyBound, PartId, ProcessedChunk,
};
use catalog::{JobId, ShardId};
use router::plan::global_keys::KeyTuple;
use shard::ServerConn;
use std::cell::Cell;
use std::collections::HashSet;

/// Reads the entries on one shard without locks, and passes the values that no committed row spells the same
/// way to `handle`.
struct EntryScan<'s, F> {
    key: KeyAccess,
    shard: ShardId,
    handle: &'s F,
}

impl<F> ChunkWorker for EntryScan<'_, F>
where
    F: AsyncFn(&mut KeyAccess, ShardId, &[KeyTuple]) -> Result<(), IndexError>,
{
    type Error = IndexError;
    const ROWS_MAX: u32 = CHUNK_ROWS;

    async fn process(
        &mut self,
        low: Option<&KeyBound>,
        size: &mut ChunkSize,
    ) -> Result<ProcessedChunk, IndexError> {
        let key = &mut self.key;
        let Some(entries) = &key.entries else {
            return Ok(ProcessedChunk { end: None, rows: 0 });
        };
        let conn = key.conns.on(self.shard).await?;
        let (rows, chunk) = entries.read_chunk(conn, low, size).await?;
        let mut values = entries.values(&rows);
        let used = key.search(&Vec::from_iter(&values), |_| true).await?;
        let used: HashSet<KeyTuple> = used.into_iter().collect();
        values.retain(|value| !used.contains(value));
        (self.handle)(key, self.shard, &values).await?;
        Ok(chunk)
    }

    async fn checkpoint_conn(&mut self) -> Result<&mut ServerConn, IndexError> {
        Ok(self.key.conns.on(self.shard).await?)
    }

    fn recover(&mut self, error: &IndexError) -> ChunkRecovery {
        self.key.recover(error)
    }

    fn is_held(&self) -> bool {
        self.key.is_cutting_over()
    }
}

async fn scan(
    engine: &BulkEngine,
    key: &KeyAccess,
    job: Option<JobId>,
    handle: impl AsyncFn(&mut KeyAccess, ShardId, &[KeyTuple]) -> Result<(), IndexError>,
) -> Result<(), IndexError> {
    let Some(entries) = &key.entries else {
        return Ok(());
    };
    let id = PartId::of(BulkPass::StaleEntries, entries.keys.table.id);
    let mut parts = Vec::new();
    for shard in entries.shards() {
        let worker = EntryScan {
            key: key.duplicate()?,
            shard,
            handle: &handle,
        };
        parts.push((entries.part(id, shard, job), worker));
    }
    engine.run(&mut parts).await.map(drop)
}

/// Returns the number of entries without a row, and true if locked ones were skipped.
pub(super) async fn count(engine: &BulkEngine, key: &KeyAccess) -> Result<(u64, bool), IndexError> {
    let count = Cell::new(0);
    let is_partial = Cell::new(false);
    let confirm = async |key: &mut KeyAccess, _: ShardId, values: &[KeyTuple]| {
        let mut stale = 0;
        for some in values.chunks(LOCKED_VALUES_MAX) {
            match key.observe(some).await {
                Ok(all) => {
                    stale += all
                        .iter()
                        .filter(|found| found.has_entry && found.rows == 0)
                        .count()
                }
                Err(error) if error.is_lock_conflict() => is_partial.set(true),
                Err(error) => return Err(error),
            }
        }
        count.set(count.get() + stale as u64);
        Ok(())
    };
    scan(engine, key, None, confirm).await?;
    Ok((count.get(), is_partial.get()))
}

/// Deletes the entries that seem to have no row. The index must be `Building`, and be backfilled afterwards:
/// that restores the entry of a row that was being written.
///
/// `check_owner` runs before each commit. The backfill of a later owner of the job waits for the row locks,
/// so a former owner cannot delete an entry behind it.
pub(super) async fn remove(
    engine: &BulkEngine,
    key: &KeyAccess,
    job: JobId,
    check_owner: impl AsyncFn() -> Result<(), IndexError>,
) -> Result<(), IndexError> {
    let Some(index) = key.rows.key.index() else {
        return Ok(());
    };
    let delete = async |key: &mut KeyAccess, shard: ShardId, values: &[KeyTuple]| {
        for some in values.chunks(BATCH_VALUES) {
            let delete = key
                .rows
                .keys
                .delete_entries(&key.rows.key, index, &Vec::from_iter(some));
            let conn = key.conns.on(shard).await?;
            conn.run("BEGIN").await?;
            let end = match conn.run(&delete).await.map_err(IndexError::from) {
                Ok(_) => check_owner().await.map(|()| "COMMIT")?,
                // Stale entries are harmless, so writers go first.
                Err(error) if error.is_lock_conflict() => "ROLLBACK",
                Err(error) => return Err(error),
            };
            conn.run(end).await?;
        }
        Ok(())
    };
    scan(engine, key, Some(job), delete).await
}
