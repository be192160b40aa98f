//! Finds and removes index entries that have no row.

use super::build::BuildPace;
use super::error::IndexError;
use super::key_access::KeyAccess;
use super::key_reader::{BATCH_VALUES, Bound, CHUNK_ROWS};
use catalog::ShardId;
use router::plan::global_keys::KeyTuple;
use std::collections::HashSet;

/// Reads the entries of an index chunk by chunk, without locks.
pub(super) struct EntryScan {
    /// The shards that are left; the last one is being read.
    shards: Vec<ShardId>,
    low: Option<Bound>,
}

impl EntryScan {
    pub(super) fn new(key: &KeyAccess) -> Self {
        let shards = key.entries.iter().flat_map(|e| e.shards()).collect();
        Self { shards, low: None }
    }

    /// Returns the next chunk's shard, and its values that no committed row spells the same way.
    pub(super) async fn next(
        &mut self,
        key: &mut KeyAccess,
    ) -> Result<Option<(ShardId, Vec<KeyTuple>)>, IndexError> {
        let (Some(entries), Some(&shard)) = (&key.entries, self.shards.last()) else {
            return Ok(None);
        };
        let conn = key.conns.on(shard).await?;
        let (rows, high) = entries
            .read_chunk(conn, self.low.as_ref(), CHUNK_ROWS)
            .await?;
        let mut values = entries.values(&rows);
        if high.is_none() {
            self.shards.pop();
        }
        self.low = high;
        let used = key.search(&Vec::from_iter(&values), |_| true).await?;
        let used: HashSet<KeyTuple> = used.into_iter().collect();
        values.retain(|value| !used.contains(value));
        Ok(Some((shard, values)))
    }
}

/// Deletes the entries that seem to have no row. The index must be `Building`, and be backfilled afterwards:
/// that restores the entry of a row that was being written.
///
/// `check_owner` runs before each commit. The backfill of a later owner of the job waits for the row locks,
/// so a former owner cannot delete an entry behind it.
pub(super) async fn remove(
    key: &mut KeyAccess,
    pace: &mut BuildPace,
    check_owner: impl AsyncFn() -> Result<(), IndexError>,
) -> Result<(), IndexError> {
    let Some(index) = key.rows.key.index().cloned() else {
        return Ok(());
    };
    let mut scan = EntryScan::new(key);
    while let Some((shard, values)) = scan.next(key).await? {
        for some in values.chunks(BATCH_VALUES) {
            let keys = &key.rows.keys;
            let some = Vec::from_iter(some);
            let delete = keys.delete_entries(&key.rows.key, &index, &some);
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
        pace.wait().await?;
    }
    Ok(())
}
