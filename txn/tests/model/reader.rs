//! A transaction that takes a lock on one shard, reads another without a lock, and commits.

use super::{Bug, Shards};
use catalog::ShardId;
use peers::call::TableBits;
use txn::read_validation::{
    ReadCheck, ReadTracker, ReadValidation, StatementReads, UnlockedReads, WaitProgress,
};
use txn::{Gid, Xid};

const LOCKING_READ: StatementReads = StatementReads {
    locks: true,
    unlocked: UnlockedReads::None,
    validation: ReadValidation::Always,
    tables: TableBits::ALL,
    snapshot: None,
};
const PLAIN_READ: StatementReads = StatementReads {
    locks: false,
    unlocked: UnlockedReads::Repeatable,
    ..LOCKING_READ
};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    BeforeRead,
    BeforeCommit,
    Committed,
    RolledBack,
}

pub(crate) struct Reader {
    pub locked: ShardId,
    pub read: ShardId,
    /// The transactions that had ended their branch on the locked shard with a commit.
    pub predecessors: Vec<Gid>,
    /// The transactions that the plain read has seen, once it has run.
    pub snapshot: Option<Vec<Gid>>,
    phase: Phase,
    tracker: ReadTracker,
    /// The check before the plain read.
    check: ReadCheck,
    /// What remains of the current check.
    waits: ReadCheck,
}

impl Reader {
    /// Begins with the locking read.
    pub(crate) fn begin(locked: ShardId, read: ShardId, shards: &mut Shards) -> Self {
        let mut tracker = ReadTracker::default();
        tracker.visit(locked, LOCKING_READ, shards.now);
        tracker.end_statement();
        let check = match shards.bug {
            Some(Bug::ReadsWithoutWaiting) => ReadCheck::default(),
            _ => tracker.check_before(&[read], PLAIN_READ),
        };
        Self {
            locked,
            read,
            predecessors: shards.visible(locked),
            snapshot: None,
            phase: Phase::BeforeRead,
            tracker,
            waits: check.clone(),
            check,
        }
    }

    pub(crate) fn is_over(&self) -> bool {
        matches!(self.phase, Phase::Committed | Phase::RolledBack)
    }

    /// Sends one request.
    pub(crate) fn advance(&mut self, shards: &mut Shards) {
        if let Some(mut wait) = self.waits.provisional.first_entry() {
            let listing = shards.list_provisional(*wait.key());
            match wait.get_mut().observe(&listing) {
                WaitProgress::Settled => drop(wait.remove()),
                WaitProgress::Undone => self.phase = Phase::RolledBack,
                WaitProgress::Pending(_) | WaitProgress::Unclear => {}
            }
        } else if let Some(&shard) = self.waits.prepared.first() {
            let mut prepared = shards.at(shard).prepared.clone().into_iter();
            if !prepared.any(|gid| shards.has_committed(gid)) {
                self.waits.prepared.remove(&shard);
            }
        } else if self.phase == Phase::BeforeRead {
            self.read(shards);
        } else {
            self.phase = Phase::Committed;
        }
    }

    fn read(&mut self, shards: &mut Shards) {
        self.tracker.passed(&self.check);
        self.tracker.visit(self.read, PLAIN_READ, shards.now);
        self.tracker.end_statement();
        self.snapshot = Some(shards.visible(self.read));
        if shards.bug != Some(Bug::CommitsWithoutValidating) {
            self.waits = self.tracker.take_validation();
        }
        self.phase = Phase::BeforeCommit;
    }

    /// Returns a branch that the reader has seen and committed on, although it was undone.
    pub(crate) fn committed_on_undone(&self, shards: &Shards) -> Option<Xid> {
        let on = |shard| move |gid: &Gid| Xid { gid: *gid, shard };
        let locked = self.predecessors.iter().map(on(self.locked));
        let mut seen = locked.chain(self.snapshot.iter().flatten().map(on(self.read)));
        seen.find(|xid| self.phase == Phase::Committed && shards.times(xid.gid, xid.shard) == 0)
    }
}
