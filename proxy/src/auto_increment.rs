//! Generates AUTO_INCREMENT values for sharded and reference tables from blocks leased from the metadata
//! service. All workers share a table's block, so the ids from one proxy are ascending.

use catalog::{Table, TableId};
use meta_client::{MetaError, MetaService};
use std::collections::HashMap;
use std::ops::Range;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

/// Minimum and maximum block size.
const BLOCK_MIN: u64 = 100;
const BLOCK_MAX: u64 = 100_000;
/// A block that is used up within this time is followed by a larger one.
const BLOCK_TIME: Duration = Duration::from_secs(5);
/// Maximum leases per statement. Several may be needed, because an explicit id can overtake a block while it
/// is being leased.
const LEASES_MAX: u32 = 16;

/// The id sequence of one table in this process.
#[derive(Debug, Default)]
struct Sequence {
    free: Range<u64>,
    /// Greater than every explicit id seen, including one that arrived while a block was being leased.
    floor: u64,
    /// Size and time of the last lease.
    last_lease: Option<(u64, Instant)>,
    /// Serializes leases, so that blocks are used in ascending order.
    leasing: Arc<tokio::sync::Mutex<()>>,
}

impl Sequence {
    /// Takes the next `count` ids, if the current block has enough.
    fn take(&mut self, count: u64) -> Option<Range<u64>> {
        let start = self.free.start.max(self.floor);
        let end = start
            .checked_add(count)
            .filter(|end| *end <= self.free.end)?;
        self.free.start = end;
        Some(start..end)
    }

    fn next_block_size(&self) -> u64 {
        match self.last_lease {
            Some((size, at)) if at.elapsed() < BLOCK_TIME => (size * 4).min(BLOCK_MAX),
            Some((size, _)) => (size / 2).max(BLOCK_MIN),
            None => BLOCK_MIN,
        }
    }
}

/// An error generating ids.
#[derive(Debug, thiserror::Error)]
pub(crate) enum IdError {
    /// The metadata service did not lease a block.
    #[error(transparent)]
    Meta(#[from] MetaError),
    /// ER_AUTOINC_READ_FAILED: the range of the column's type is exhausted.
    #[error("the column has reached its maximum value {0}")]
    Full(u64),
}

/// The id blocks of the process.
pub(crate) struct IdBlocks {
    meta: Arc<dyn MetaService>,
    sequences: Mutex<HashMap<TableId, Sequence>>,
}

impl IdBlocks {
    /// Creates the allocator with no blocks leased.
    pub(crate) fn new(meta: Arc<dyn MetaService>) -> Self {
        let sequences = Mutex::default();
        Self { meta, sequences }
    }

    fn with<T>(&self, table: TableId, work: impl FnOnce(&mut Sequence) -> T) -> T {
        let mut all = self
            .sequences
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        work(all.entry(table).or_default())
    }

    /// Discards a table's block. Its server generated the ids for a while, so the rest of the block may be in
    /// use.
    pub(crate) fn forget(&self, table: TableId) {
        self.with(table, |s| (s.free, s.last_lease) = (0..0, None));
    }

    /// Returns `count` consecutive ids, leasing a block if necessary.
    pub(crate) async fn get(&self, table: &Table, count: u64) -> Result<Range<u64>, IdError> {
        let max = table.auto_increment.as_ref().map_or(u64::MAX, |a| a.max);
        let ids = self.draw(table.id, count, |s| s.take(count)).await?;
        ids.filter(|ids| ids.end.saturating_sub(1) <= max)
            .ok_or(IdError::Full(max))
    }

    /// Records an explicit id so that later generated ids are greater, as on a single server. Blocks held by
    /// other proxies are not affected.
    pub(crate) async fn observe(&self, table: TableId, given: u64) -> Result<(), IdError> {
        let raise = |s: &mut Sequence| {
            s.floor = s.floor.max(given.saturating_add(1));
            (given < s.free.end).then_some(())
        };
        self.draw(table, 1, raise).await.map(drop)
    }

    /// Leases blocks of at least `count` ids until `attempt` succeeds. Returns `None` when the id range is
    /// exhausted.
    async fn draw<T>(
        &self,
        table: TableId,
        count: u64,
        attempt: impl Fn(&mut Sequence) -> Option<T>,
    ) -> Result<Option<T>, IdError> {
        let leasing = match self.with(table, |s| attempt(s).ok_or_else(|| s.leasing.clone())) {
            Ok(drawn) => return Ok(Some(drawn)),
            Err(leasing) => leasing,
        };
        let _leasing = leasing.lock().await;
        let mut drawn = self.with(table, &attempt);
        for _ in 0..LEASES_MAX {
            if drawn.is_some() {
                break;
            }
            let (floor, size) = self.with(table, |s| (s.floor, s.next_block_size()));
            let free = self.meta.lease_ids(table, floor, size.max(count)).await?;
            // Install and use the block under one lock, so that no other worker exhausts it first.
            drawn = self.with(table, |s| {
                (s.free, s.last_lease) = (free, Some((size, Instant::now())));
                attempt(s)
            });
        }
        Ok(drawn)
    }
}
