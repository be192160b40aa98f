//! Numbers a transaction's writes, so that the change stream can order them across its branches.

use catalog::ShardId;

/// Counts *write steps*: runs of consecutive writes to one shard, or the copies of a write to a reference
/// table. These share a step, because the children that any shard deletes must precede their parent.
#[derive(Debug, Default)]
pub(crate) struct StepCounter {
    /// The number of the latest step.
    last: u32,
    /// The next write belongs to the step of [`Self::begin_shared`].
    pub shares_next: bool,
    shard: Option<ShardId>,
}

impl StepCounter {
    /// Begins the step of a write to a reference table.
    pub(crate) fn begin_shared(&mut self) {
        self.last = self.last.saturating_add(1);
        self.shard = None;
    }

    /// Returns the latest step, unless several shards share it.
    pub(crate) fn last_unshared(&self) -> Option<u32> {
        self.shard.map(|_| self.last)
    }

    /// Returns the step of a write to `shard`.
    pub(crate) fn step_on(&mut self, shard: ShardId, is_first_write: bool) -> u32 {
        if is_first_write {
            self.last = 0;
            self.shard = None;
        }
        if !std::mem::take(&mut self.shares_next) && self.shard.replace(shard) != Some(shard) {
            self.last = self.last.saturating_add(1);
        }
        self.last
    }
}
