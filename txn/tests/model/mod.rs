//! A model of shards, as far as COMMIT is concerned. Its assumptions are tested on real servers in
//! `tests/it/distributed_txn/atomic/server_assumptions.rs`; no test runs the same steps on both.

pub(crate) mod reader;

use catalog::ShardId;
use peers::call::TableBits;
use shard::Decision;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};
use txn::commit::{BranchResponse, Preparation};
use txn::undo::compensation_records::{
    CompensationRecord, ProvisionalListing, UnsettledBranch, UnsettledState,
};
use txn::{Gid, Xid};

/// A seeded, reproducible random generator.
pub(crate) struct Random(u64);

impl Random {
    pub(crate) fn new(seed: u64) -> Self {
        Self(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1)
    }

    pub(crate) fn below(&mut self, n: u32) -> u32 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        ((self.0 >> 33) % u64::from(n)) as u32
    }

    pub(crate) fn delivery(&mut self) -> Delivery {
        match self.below(14) {
            0 => Delivery::RequestLost,
            1 => Delivery::ResponseLost,
            2 => Delivery::Late,
            3 => Delivery::Refused,
            _ => Delivery::Fine,
        }
    }
}

/// How the network delivers a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Delivery {
    Fine,
    RequestLost,
    ResponseLost,
    /// The request arrives after its sender has stopped waiting.
    Late,
    /// The server returns an error and does nothing.
    Refused,
}

/// An injected protocol violation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Bug {
    /// Recovery reads the decision without recording an abort.
    AsksWithoutDeciding,
    /// The decision record commits separately from the transaction that it decides.
    DecidesInAnotherTransaction,
    /// A branch reports that it is prepared, but is not.
    PreparesNothing,
    /// A provisional commit is undone without deleting its provisional record atomically.
    UndoesNonAtomically,
    /// The coordinator commits its decision before the participants have prepared.
    CoordinatorCommitsFirst,
    /// The response of a replaced primary counts as a confirmation of locks.
    TrustsReplacedPrimary,
    /// An undo that has failed is reported as complete.
    HidesFailedUndo,
    /// A read after a lock does not wait for the lock's previous holder.
    ReadsWithoutWaiting,
    /// A transaction commits without validating its reads.
    CommitsWithoutValidating,
    /// A compensation leaves no record.
    ForgetsCompensations,
}

/// How participants wait for the coordinator's decision.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mode {
    /// Prepared.
    Xa,
    /// Committed provisionally, with an undo log.
    Compensating,
    /// Compensating, except that the first two shards have no undo log, like PostgreSQL.
    Mixed,
}

impl Mode {
    pub(crate) fn preparation(self, shard: ShardId) -> Preparation {
        match self {
            Mode::Xa => Preparation::Xa,
            Mode::Mixed if shard.0 < 2 => Preparation::Xa,
            Mode::Mixed | Mode::Compensating => Preparation::Provisional,
        }
    }
}

#[derive(Debug, Default)]
struct Shard {
    /// Branches with a connection, not prepared.
    open: BTreeSet<Gid>,
    /// Branches that are still open on a replaced primary, whose locks exclude nobody.
    replaced: BTreeSet<Gid>,
    prepared: BTreeSet<Gid>,
    /// Provisionally committed branches, which are undone unless the coordinator commits.
    provisional: BTreeSet<Gid>,
    /// How many times each transaction's changes are applied.
    committed: BTreeMap<Gid, i32>,
    decisions: BTreeMap<Gid, Decision>,
    /// The time of each compensation; `None` until the next tick.
    compensations: Vec<Option<Instant>>,
}

/// All shards.
pub(crate) struct Shards {
    all: BTreeMap<ShardId, Shard>,
    late: Vec<(Gid, ShardId, Late)>,
    mode: Mode,
    bug: Option<Bug>,
    now: Instant,
}

/// A request that is still in flight.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Late {
    Prepare,
    Decide,
}

impl Shards {
    pub(crate) fn new(mode: Mode, bug: Option<Bug>) -> Self {
        Self {
            all: BTreeMap::new(),
            late: Vec::new(),
            mode,
            bug,
            now: Instant::now(),
        }
    }

    fn at(&mut self, shard: ShardId) -> &mut Shard {
        self.all.entry(shard).or_default()
    }

    pub(crate) fn open(&mut self, gid: Gid, shard: ShardId) {
        self.at(shard).open.insert(gid);
    }

    /// Returns how many times a transaction's changes are applied on a shard.
    pub(crate) fn times(&self, gid: Gid, shard: ShardId) -> i32 {
        let of_shard = self.all.get(&shard);
        of_shard.map_or(0, |s| s.committed.get(&gid).copied().unwrap_or(0))
    }

    /// Returns the in-doubt branches of a shard.
    pub(crate) fn prepared(&self, shard: ShardId) -> Vec<Xid> {
        let waits = |s: &'_ Shard| s.prepared.union(&s.provisional).copied().collect();
        let gids: Vec<Gid> = self.all.get(&shard).map_or_else(Vec::new, waits);
        gids.into_iter().map(|gid| Xid { gid, shard }).collect()
    }

    /// Advances the clock.
    pub(crate) fn tick(&mut self) {
        for ended in self
            .all
            .values_mut()
            .flat_map(|shard| &mut shard.compensations)
        {
            ended.get_or_insert(self.now);
        }
        self.now += Duration::from_millis(1);
    }

    fn has_committed(&mut self, gid: Gid) -> bool {
        self.at(gid.coordinator()).decisions.get(&gid) == Some(&Decision::Committed)
    }

    /// Returns the transactions that have committed on a shard, if only provisionally.
    fn visible(&mut self, shard: ShardId) -> Vec<Gid> {
        let applied = self
            .at(shard)
            .committed
            .iter()
            .filter(|(_, times)| **times > 0);
        applied.map(|(gid, _)| *gid).collect()
    }

    /// Lists a shard's provisional branches, with every commit signalled as early as it can be.
    fn list_provisional(&mut self, shard: ShardId) -> ProvisionalListing {
        let tables = TableBits::ALL;
        let state = UnsettledState::Undecided;
        let mut listing = ProvisionalListing::default();
        for gid in self.at(shard).provisional.clone() {
            if !self.has_committed(gid) {
                listing
                    .branches
                    .push(UnsettledBranch { gid, tables, state });
            }
        }
        if self.bug != Some(Bug::ForgetsCompensations) {
            for time in self.at(shard).compensations.iter().flatten() {
                let ended = *time..=*time;
                listing
                    .compensations
                    .push(CompensationRecord { tables, ended });
            }
        }
        listing
    }

    /// Closes a transaction's connections, which rolls back its unprepared branches.
    pub(crate) fn disconnect(&mut self, gid: Gid) {
        for shard in self.all.values_mut() {
            shard.open.remove(&gid);
        }
    }

    /// Crashes and restarts a server. Only durable state survives.
    pub(crate) fn crash(&mut self, shard: ShardId) {
        self.at(shard).open.clear();
        self.late.retain(|(_, s, _)| *s != shard);
    }

    /// Replaces a primary that keeps running, but can commit nothing because no replica acknowledges it.
    pub(crate) fn fail_over(&mut self, shard: ShardId) {
        let old = self.at(shard);
        old.replaced.append(&mut old.open);
        self.crash(shard);
    }

    /// Returns true if an unprepared branch is open on its shard's primary.
    pub(crate) fn holds_locks(&self, gid: Gid, shard: ShardId) -> bool {
        self.all.get(&shard).is_some_and(|s| s.open.contains(&gid))
    }

    /// Asks a branch whether it still holds its locks.
    pub(crate) fn confirm(
        &mut self,
        gid: Gid,
        shard: ShardId,
        delivery: Delivery,
    ) -> BranchResponse {
        let is_trusted = self.bug == Some(Bug::TrustsReplacedPrimary);
        let is_confirmed =
            self.holds_locks(gid, shard) || is_trusted && self.at(shard).replaced.contains(&gid);
        Self::respond(delivery, || {
            if is_confirmed {
                BranchResponse::Done
            } else {
                BranchResponse::Lost("the locks are gone".to_string())
            }
        })
    }

    /// Delays a request until after its sender has stopped waiting and closed the connection.
    fn be_late(&mut self, gid: Gid, shard: ShardId, what: Late) {
        if self.at(shard).open.remove(&gid) {
            self.late.push((gid, shard, what));
        }
    }

    fn respond(delivery: Delivery, done: impl FnOnce() -> BranchResponse) -> BranchResponse {
        let lost = || BranchResponse::Lost(format!("{delivery:?}"));
        match delivery {
            Delivery::Fine => done(),
            Delivery::Refused => BranchResponse::Refused("an error".to_string()),
            Delivery::ResponseLost => {
                done();
                lost()
            }
            Delivery::RequestLost | Delivery::Late => lost(),
        }
    }

    pub(crate) fn prepare(&mut self, xid: Xid, delivery: Delivery) -> BranchResponse {
        if delivery == Delivery::Late {
            self.be_late(xid.gid, xid.shard, Late::Prepare);
        }
        let coordinator = xid.gid.coordinator();
        let gid = xid.gid;
        if self.bug == Some(Bug::CoordinatorCommitsFirst)
            && self.at(coordinator).open.contains(&gid)
        {
            self.at(coordinator).decide(gid, false);
        }
        let lies = self.bug == Some(Bug::PreparesNothing);
        let preparation = self.mode.preparation(xid.shard);
        let shard = self.at(xid.shard);
        Self::respond(delivery, || {
            if lies && shard.open.contains(&xid.gid) {
                BranchResponse::Done
            } else {
                shard.prepare(xid.gid, preparation)
            }
        })
    }

    /// Commits the coordinator's branch with the decision record.
    pub(crate) fn decide(
        &mut self,
        gid: Gid,
        shard: ShardId,
        delivery: Delivery,
    ) -> BranchResponse {
        if delivery == Delivery::Late {
            self.be_late(gid, shard, Late::Decide);
        }
        let apart = self.bug == Some(Bug::DecidesInAnotherTransaction);
        let was_first = self.bug == Some(Bug::CoordinatorCommitsFirst);
        let coordinator = self.at(shard);
        Self::respond(delivery, || match coordinator.decisions.get(&gid) {
            Some(Decision::Committed) if was_first => BranchResponse::Done,
            _ => coordinator.decide(gid, apart),
        })
    }

    /// Delivers or drops the delayed requests.
    pub(crate) fn deliver_late(&mut self, random: &mut Random) {
        for (gid, shard, what) in std::mem::take(&mut self.late) {
            if random.below(2) == 0 {
                let preparation = self.mode.preparation(shard);
                let shard = self.at(shard);
                shard.open.insert(gid);
                match what {
                    Late::Prepare => shard.prepare(gid, preparation),
                    Late::Decide => shard.decide(gid, false),
                };
            }
        }
    }

    /// Returns the coordinator's decision, recording an abort if there is none.
    pub(crate) fn ask(&mut self, gid: Gid) -> Decision {
        let reads = self.bug == Some(Bug::AsksWithoutDeciding);
        let decisions = &mut self.at(gid.coordinator()).decisions;
        if reads {
            decisions.get(&gid).copied().unwrap_or(Decision::Aborted)
        } else {
            *decisions.entry(gid).or_insert(Decision::Aborted)
        }
    }

    pub(crate) fn commit(
        &mut self,
        gid: Gid,
        shard: ShardId,
        delivery: Delivery,
    ) -> BranchResponse {
        let shard = self.at(shard);
        Self::respond(delivery, || {
            if shard.open.remove(&gid) | shard.prepared.remove(&gid) {
                shard.committed.insert(gid, 1);
                return BranchResponse::Done;
            }
            BranchResponse::Lost("the connection is gone".to_string())
        })
    }

    /// Undoes a provisional commit.
    pub(crate) fn undo(&mut self, gid: Gid, shard: ShardId, delivery: Delivery) -> BranchResponse {
        if self.bug == Some(Bug::HidesFailedUndo) && delivery == Delivery::Refused {
            return BranchResponse::Done;
        }
        let apart =
            self.bug == Some(Bug::UndoesNonAtomically) && delivery == Delivery::ResponseLost;
        let shard = self.at(shard);
        Self::respond(delivery, || {
            shard.undo(gid);
            if apart {
                shard.provisional.insert(gid);
            }
            BranchResponse::Done
        })
    }

    pub(crate) fn roll_back(
        &mut self,
        gid: Gid,
        shard: ShardId,
        delivery: Delivery,
    ) -> BranchResponse {
        let shard = self.at(shard);
        Self::respond(delivery, || {
            shard.open.remove(&gid);
            shard.prepared.remove(&gid);
            BranchResponse::Done
        })
    }

    /// Resolves an in-doubt branch, as recovery does.
    pub(crate) fn finish(&mut self, xid: Xid, decision: Decision) {
        let shard = self.at(xid.shard);
        let commits = decision == Decision::Committed;
        if shard.prepared.remove(&xid.gid) && commits {
            shard.committed.insert(xid.gid, 1);
        }
        if commits {
            shard.provisional.remove(&xid.gid);
        } else {
            shard.undo(xid.gid)
        }
    }
}

impl Shard {
    fn prepare(&mut self, gid: Gid, preparation: Preparation) -> BranchResponse {
        if !self.open.remove(&gid) {
            return BranchResponse::Lost("the connection is gone".to_string());
        }
        match preparation {
            Preparation::Xa => drop(self.prepared.insert(gid)),
            Preparation::Provisional => {
                self.committed.insert(gid, 1);
                self.provisional.insert(gid);
            }
        }
        BranchResponse::Done
    }

    fn undo(&mut self, gid: Gid) {
        if self.provisional.remove(&gid) {
            *self.committed.entry(gid).or_default() -= 1;
            self.compensations.push(None);
        }
    }

    fn decide(&mut self, gid: Gid, apart: bool) -> BranchResponse {
        if !apart && !self.open.contains(&gid) {
            return BranchResponse::Lost("the connection is gone".to_string());
        }
        if self.decisions.contains_key(&gid) {
            self.open.remove(&gid);
            return BranchResponse::Refused("somebody aborted it".to_string());
        }
        self.decisions.insert(gid, Decision::Committed);
        if self.open.remove(&gid) {
            self.committed.insert(gid, 1);
            return BranchResponse::Done;
        }
        BranchResponse::Lost("the connection is gone".to_string())
    }
}
