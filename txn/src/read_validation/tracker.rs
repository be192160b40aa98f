//! Tracks where a session has locked and read rows, and derives the checks that are due.

use super::check::{ReadCheck, UnvalidatedReads};
use super::early_snapshots::{EarlySnapshots, SnapshotUse};
use catalog::ShardId;
use peers::call::TableBits;
use std::collections::BTreeSet;
use std::time::Instant;

/// How a statement reads rows without locking them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum UnlockedReads {
    /// It does not.
    None,
    /// As of the statement.
    Fresh,
    /// From the transaction's snapshot.
    Repeatable,
}

/// When a statement's reads are checked for changes that may be undone.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReadValidation {
    /// Nothing depends on them, or nothing is ever undone.
    Never,
    /// If a write by key fails or finds no row. Otherwise its triggers have checked the global row lock.
    OnMiss,
    /// Before the transaction commits.
    Always,
    /// The server may commit before any check, so the statement also waits for undecided branches first.
    BeforeAndAfter,
}

/// How a statement reads rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StatementReads {
    /// The statement may lock rows.
    pub locks: bool,
    /// Its other reads.
    pub unlocked: UnlockedReads,
    /// When the reads are validated.
    pub validation: ReadValidation,
    /// The tables whose changes it may see.
    pub tables: TableBits,
    /// Set if the transaction wants one snapshot of all shards.
    pub snapshot: Option<SnapshotUse>,
}

/// The running statement's use of a shard.
#[derive(Debug, Clone, Copy)]
struct Visit {
    shard: ShardId,
    reads: StatementReads,
    began: Instant,
}

/// What a transaction has done on one shard.
#[derive(Debug)]
struct ShardState {
    shard: ShardId,
    /// The previous holder of a lock here may be undecided.
    has_new_locks: bool,
    /// The previous holder of a lock elsewhere may still be prepared here.
    is_behind: bool,
    /// The snapshot is from a cut, so it has no undecided changes and waits for nothing.
    is_at_cut: bool,
    /// The snapshot is not older than this. It may be newer: `LIMIT 0` does not start it.
    first_read: Option<Instant>,
    unvalidated: Option<UnvalidatedReads>,
}

/// The locks and reads of one session.
#[derive(Debug, Default)]
pub struct ReadTracker {
    /// The snapshots that statements have started by themselves.
    pub early_snapshots: EarlySnapshots,
    shards: Vec<ShardState>,
    has_locks: bool,
    has_cut: bool,
    /// When the oldest statement with unvalidated reads began.
    unvalidated_since: Option<Instant>,
    visits: Vec<Visit>,
    /// After [`Self::follow_all_commits`], the shards that have been checked since.
    caught_up: Option<BTreeSet<ShardId>>,
    /// The shards on which an acknowledged commit of the session may still be prepared.
    late: BTreeSet<ShardId>,
}

impl ReadTracker {
    fn state(&mut self, shard: ShardId) -> &mut ShardState {
        let known = self.shards.iter().position(|state| state.shard == shard);
        let index = known.unwrap_or_else(|| {
            self.shards.push(ShardState {
                shard,
                has_new_locks: false,
                is_behind: self.has_locks,
                is_at_cut: false,
                first_read: None,
                unvalidated: None,
            });
            self.shards.len() - 1
        });
        &mut self.shards[index]
    }

    /// Returns true if an earlier statement of the transaction may have locked rows.
    pub fn has_locks(&self) -> bool {
        self.has_locks
    }

    /// Returns true if the transaction has a snapshot from a cut.
    pub fn has_cut(&self) -> bool {
        self.has_cut
    }

    /// Returns true if one of the session's commits may not be visible yet.
    pub fn has_late_commit(&self) -> bool {
        !self.late.is_empty()
    }

    /// Returns true if even a read outside a transaction may have to wait.
    pub fn follows_commits(&self) -> bool {
        self.caught_up.is_some() || self.has_late_commit()
    }

    /// Returns when the oldest statement began whose reads are not validated.
    pub fn unvalidated_since(&self) -> Option<Instant> {
        self.unvalidated_since
    }

    /// Makes the next read of each shard see all that has committed by now, as after GET_LOCK.
    pub fn follow_all_commits(&mut self) {
        self.caught_up = Some(BTreeSet::new());
    }

    /// Records the shards on which the session's commit was left to recovery.
    pub fn note_late_commit(&mut self, shards: impl IntoIterator<Item = ShardId>) {
        self.late.extend(shards);
    }

    /// Records that the transaction's snapshots of `shards` are from a cut, unless they had begun before.
    pub fn note_cut(&mut self, shards: &[ShardId]) {
        self.has_cut = true;
        for shard in shards {
            let state = self.state(*shard);
            state.is_at_cut |= state.first_read.is_none();
        }
    }

    /// Records a statement that returns no table rows, but may start the snapshot, as EXPLAIN does.
    pub fn note_possible_snapshot(&mut self, shard: ShardId, now: Instant) {
        self.state(shard).first_read.get_or_insert(now);
    }

    /// Returns what a statement must wait for before it uses `shards`. Pass it to [`Self::passed`] then.
    pub fn check_before(&mut self, shards: &[ShardId], reads: StatementReads) -> ReadCheck {
        let mut check = ReadCheck::default();
        for &shard in shards {
            if reads.validation == ReadValidation::BeforeAndAfter && self.visits.is_empty() {
                self.await_decisions(shard, &mut check);
            }
            if reads.unlocked != UnlockedReads::None && !self.state(shard).is_at_cut {
                self.await_predecessors(shard, &mut check);
            }
        }
        check
    }

    fn await_predecessors(&mut self, shard: ShardId, check: &mut ReadCheck) {
        let follows_all = self
            .caught_up
            .as_ref()
            .is_some_and(|done| !done.contains(&shard));
        if follows_all {
            self.await_decisions(shard, check);
        }
        if follows_all || self.late.contains(&shard) || self.state(shard).is_behind {
            check.prepared.insert(shard);
            let locked = self
                .shards
                .iter()
                .filter(|state| state.has_new_locks && state.shard != shard);
            for locked in Vec::from_iter(locked.map(|state| state.shard)) {
                self.await_decisions(locked, check);
            }
        }
    }

    /// The same listing validates the shard's earlier reads.
    fn await_decisions(&mut self, shard: ShardId, check: &mut ReadCheck) {
        let wait = check.provisional.entry(shard).or_default();
        wait.awaits_all = true;
        wait.reads = self.state(shard).unvalidated;
    }

    /// Records that the waits of [`Self::check_before`] are over.
    pub fn passed(&mut self, check: &ReadCheck) {
        for shard in check.provisional.keys() {
            let state = self.state(*shard);
            state.has_new_locks = false;
            state.unvalidated = None;
        }
        for shard in &check.prepared {
            self.state(*shard).is_behind = false;
            self.late.remove(shard);
            if let Some(done) = &mut self.caught_up {
                done.insert(*shard);
            }
        }
    }

    /// Records that the running statement uses a shard from `now` on.
    pub fn visit(&mut self, shard: ShardId, reads: StatementReads, now: Instant) {
        if !self
            .visits
            .iter()
            .any(|visit| visit.shard == shard && visit.reads == reads)
        {
            self.visits.push(Visit {
                shard,
                reads,
                began: now,
            });
        }
    }

    /// Records that the running statement has written the only rows on which it depends.
    pub fn note_match(&mut self) {
        for visit in &mut self.visits {
            visit.reads.validation = ReadValidation::Never;
        }
    }

    /// Adds the running statement's locks and reads to the transaction, even if it has failed.
    pub fn end_statement(&mut self) {
        self.end_visits(|_| true);
    }

    fn end_visits(&mut self, has_ended: impl Fn(&Visit) -> bool) {
        let mut visits = std::mem::take(&mut self.visits);
        for visit in visits.extract_if(.., |visit| has_ended(visit)) {
            self.note_reads(visit);
            if visit.reads.locks {
                self.note_locks(visit.shard);
            }
        }
        self.visits = visits;
    }

    fn note_reads(
        &mut self,
        Visit {
            shard,
            reads,
            began,
        }: Visit,
    ) {
        let state = self.state(shard);
        let since = if reads.unlocked == UnlockedReads::Repeatable && !state.is_at_cut {
            *state.first_read.get_or_insert(began)
        } else {
            began
        };
        if reads.validation == ReadValidation::Never || state.is_at_cut && !reads.locks {
            return;
        }
        let tables = reads.tables;
        let all = state
            .unvalidated
            .get_or_insert(UnvalidatedReads { tables, since });
        all.tables = all.tables.union(tables);
        all.since = all.since.min(since);
        self.unvalidated_since.get_or_insert(began);
    }

    fn note_locks(&mut self, shard: ShardId) {
        self.state(shard).has_new_locks = true;
        self.has_locks = true;
        for state in &mut self.shards {
            state.is_behind |= state.shard != shard;
        }
    }

    /// Returns the validation of all reads so far, which must pass before the transaction prepares or
    /// commits. A running statement must have finished its reads.
    pub fn take_validation(&mut self) -> ReadCheck {
        // A write by key that misses commits nothing, so it is validated when it ends.
        self.end_visits(|visit| visit.reads.validation != ReadValidation::OnMiss);
        self.unvalidated_since = None;
        let mut check = ReadCheck::default();
        for state in self
            .shards
            .iter_mut()
            .filter(|state| state.unvalidated.is_some())
        {
            check.provisional.entry(state.shard).or_default().reads = state.unvalidated.take();
        }
        check
    }

    /// Forgets the locks and reads of a transaction that has ended.
    pub fn end_transaction(&mut self) {
        self.shards.clear();
        self.early_snapshots = EarlySnapshots::default();
        self.has_locks = false;
        self.has_cut = false;
        self.unvalidated_since = None;
    }
}
