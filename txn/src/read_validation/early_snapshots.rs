//! Keeps atomic reads from combining snapshots of different moments. A statement that locks and then reads,
//! such as a procedure, starts its shard's snapshot itself, and no cut can replace that.

use catalog::ShardId;
use std::collections::BTreeSet;

/// A statement's part in the snapshot of a REPEATABLE READ transaction that wants atomic reads.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SnapshotUse {
    /// It may start the snapshots of its shards before the transaction's cut.
    pub starts_early: bool,
    /// Its reads must agree with the transaction's other atomic reads.
    pub is_atomic: bool,
}

/// The shards whose snapshots may precede a transaction's cut, and those of its atomic reads.
#[derive(Debug, Default)]
pub struct EarlySnapshots {
    early: BTreeSet<ShardId>,
    read: BTreeSet<ShardId>,
}

impl EarlySnapshots {
    /// Records that a statement uses `shards`. Fails with the shard whose early snapshot may contradict
    /// another that the transaction reads.
    pub fn admit(&mut self, shards: &[ShardId], usage: SnapshotUse) -> Result<(), ShardId> {
        if usage.is_atomic {
            let read = BTreeSet::from_iter(self.read.iter().chain(shards).copied());
            let early = read
                .iter()
                .find(|shard| usage.starts_early || self.early.contains(shard));
            if let Some(shard) = early.filter(|_| read.len() > 1) {
                return Err(*shard);
            }
            self.read = read;
        }
        if usage.starts_early {
            self.early.extend(shards);
        }
        Ok(())
    }
}
