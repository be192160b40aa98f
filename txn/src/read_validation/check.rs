//! What a transaction must wait for on the shards, and when that wait is over.

use crate::Gid;
use crate::undo::compensation_records::{ProvisionalListing, UnsettledState};
use catalog::ShardId;
use peers::call::TableBits;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

/// How often a listing is repeated to tell whether a compensation ended just before a read.
const DOUBTS_MAX: u32 = 6;

/// The waits before a read or a commit. Only listings that are sent after its creation count.
#[derive(Debug, Clone, Default)]
pub struct ReadCheck {
    /// The waits for provisional branches, which come first.
    pub provisional: BTreeMap<ShardId, ProvisionalWait>,
    /// The shards on which the prepared branches of committed transactions must end.
    pub prepared: BTreeSet<ShardId>,
}

impl ReadCheck {
    /// Returns true if there is nothing to wait for.
    pub fn is_empty(&self) -> bool {
        self.provisional.is_empty() && self.prepared.is_empty()
    }
}

/// The reads on one shard that may have seen provisional changes.
#[derive(Debug, Clone, Copy)]
pub(super) struct UnvalidatedReads {
    pub tables: TableBits,
    /// No read has seen an earlier state of the shard.
    pub since: Instant,
}

/// A wait for the decisions on one shard's provisional branches.
#[derive(Debug, Clone, Default)]
pub struct ProvisionalWait {
    pub(super) reads: Option<UnvalidatedReads>,
    /// Branches of all tables count: a lock's previous holder may have changed only others.
    pub(super) awaits_all: bool,
    /// The undecided branches of the first listing. Later branches cannot have been read.
    pending: Option<BTreeSet<Gid>>,
    doubts: u32,
}

/// The state of a [`ProvisionalWait`] after a listing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum WaitProgress {
    /// The wait is over.
    Settled,
    /// The wait is over once these transactions are known to have committed.
    Pending(BTreeSet<Gid>),
    /// A compensation has ended at about the time of the first read. A faster listing may tell their order.
    Unclear,
    /// The transaction must roll back. It must not wait for the undo, which may need its locks.
    Undone,
}

impl ProvisionalWait {
    /// Returns the time from which compensations matter, if any do.
    pub fn since(&self) -> Option<Instant> {
        self.reads.map(|reads| reads.since)
    }

    /// Evaluates the shard's next listing.
    pub fn observe(&mut self, listing: &ProvisionalListing) -> WaitProgress {
        let reads = self.reads;
        let reads_of = |tables| reads.filter(|reads| reads.tables.intersects(tables));
        let mut pending = BTreeSet::new();
        for branch in &listing.branches {
            if self
                .pending
                .as_ref()
                .is_some_and(|known| !known.contains(&branch.gid))
            {
                continue;
            }
            let was_read = reads_of(branch.tables).is_some();
            if was_read && branch.state != UnsettledState::Undecided {
                return WaitProgress::Undone;
            }
            if was_read || self.awaits_all && branch.state != UnsettledState::Blocked {
                pending.insert(branch.gid);
            }
        }
        self.pending = Some(pending.clone());
        for record in &listing.compensations {
            match reads_of(record.tables) {
                Some(reads) if reads.since <= *record.ended.start() => return WaitProgress::Undone,
                Some(reads) if reads.since <= *record.ended.end() => return self.doubt(),
                _ => {}
            }
        }
        if pending.is_empty() {
            WaitProgress::Settled
        } else {
            WaitProgress::Pending(pending)
        }
    }

    fn doubt(&mut self) -> WaitProgress {
        self.doubts += 1;
        if self.doubts > DOUBTS_MAX {
            WaitProgress::Undone
        } else {
            WaitProgress::Unclear
        }
    }
}
