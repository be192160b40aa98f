//! Shards as far as COMMIT is concerned. What the model takes for granted is tried on real servers in
//! `tests/it/atomic/facts.rs`; no test runs the same steps on both.

use catalog::ShardId;
use std::collections::{BTreeMap, BTreeSet};
use txn::commit::BranchAnswer;
use txn::recovery::Decision;
use txn::{Gid, Xid};

/// Numbers that a seed repeats.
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

    pub(crate) fn fate(&mut self) -> Fate {
        match self.below(12) {
            0 => Fate::RequestLost,
            1 => Fate::AnswerLost,
            2 => Fate::Late,
            _ => Fate::Fine,
        }
    }
}

/// What becomes of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fate {
    Fine,
    RequestLost,
    AnswerLost,
    /// It arrives when nobody waits for it any more.
    Late,
}

/// A rule of the protocol that is left out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Bug {
    /// Who asks reads the decision, and does not make it.
    AsksWithoutDeciding,
    /// The decision is not in the transaction that it decides on.
    DecidesInAnotherTransaction,
    /// A branch says that it is prepared, and is not.
    PreparesNothing,
    /// What has committed before home is taken back apart from the mark that says so.
    UndoesApart,
    /// Home commits with the decision before the others have done their part.
    HomeCommitsFirst,
}

/// How branches wait for their home.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mode {
    /// Prepared.
    Xa,
    /// Committed, with what it takes to undo them.
    Compensating,
}

#[derive(Debug, Default)]
struct Shard {
    /// Branches with a connection, not prepared.
    open: BTreeSet<Gid>,
    prepared: BTreeSet<Gid>,
    /// Committed before their home, and undone if that does not follow.
    provisional: BTreeSet<Gid>,
    /// How many times the changes are there.
    committed: BTreeMap<Gid, i32>,
    decisions: BTreeMap<Gid, Decision>,
}

/// All shards.
pub(crate) struct Shards {
    all: BTreeMap<ShardId, Shard>,
    late: Vec<(Gid, ShardId, Late)>,
    mode: Mode,
    bug: Option<Bug>,
}

/// A request that is still on its way.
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
        }
    }

    fn at(&mut self, shard: ShardId) -> &mut Shard {
        self.all.entry(shard).or_default()
    }

    pub(crate) fn open(&mut self, gid: Gid, shard: ShardId) {
        self.at(shard).open.insert(gid);
    }

    /// How many times the changes of a transaction are there.
    pub(crate) fn times(&self, gid: Gid, shard: ShardId) -> i32 {
        let of_shard = self.all.get(&shard);
        of_shard.map_or(0, |s| s.committed.get(&gid).copied().unwrap_or(0))
    }

    /// Branches that wait for their home.
    pub(crate) fn prepared(&self, shard: ShardId) -> Vec<Xid> {
        let waits = |s: &'_ Shard| s.prepared.union(&s.provisional).copied().collect();
        let gids: Vec<Gid> = self.all.get(&shard).map_or_else(Vec::new, waits);
        gids.into_iter().map(|gid| Xid { gid, shard }).collect()
    }

    /// The proxy or its connections are gone: what is not prepared is rolled back.
    pub(crate) fn disconnect(&mut self, gid: Gid) {
        for shard in self.all.values_mut() {
            shard.open.remove(&gid);
        }
    }

    /// A server dies and comes back: what it has on disk stays.
    pub(crate) fn crash(&mut self, shard: ShardId) {
        self.at(shard).open.clear();
        self.late.retain(|(_, s, _)| *s != shard);
    }

    /// Nobody waits for the request any more, and its connection is closed behind it.
    fn be_late(&mut self, gid: Gid, shard: ShardId, what: Late) {
        if self.at(shard).open.remove(&gid) {
            self.late.push((gid, shard, what));
        }
    }

    fn answer(fate: Fate, done: impl FnOnce() -> BranchAnswer) -> BranchAnswer {
        let lost = || BranchAnswer::Lost(format!("{fate:?}"));
        match fate {
            Fate::Fine => done(),
            Fate::AnswerLost => {
                done();
                lost()
            }
            Fate::RequestLost | Fate::Late => lost(),
        }
    }

    pub(crate) fn prepare(&mut self, xid: Xid, fate: Fate) -> BranchAnswer {
        if fate == Fate::Late {
            self.be_late(xid.gid, xid.shard, Late::Prepare);
        }
        let (home, gid) = (xid.gid.home(), xid.gid);
        if self.bug == Some(Bug::HomeCommitsFirst) && self.at(home).open.contains(&gid) {
            self.at(home).decide(gid, false);
        }
        let (lies, mode) = (self.bug == Some(Bug::PreparesNothing), self.mode);
        let shard = self.at(xid.shard);
        Self::answer(fate, || match lies {
            true if shard.open.contains(&xid.gid) => BranchAnswer::Done,
            _ => shard.prepare(xid.gid, mode),
        })
    }

    /// Home commits with the decision.
    pub(crate) fn decide(&mut self, gid: Gid, shard: ShardId, fate: Fate) -> BranchAnswer {
        if fate == Fate::Late {
            self.be_late(gid, shard, Late::Decide);
        }
        let apart = self.bug == Some(Bug::DecidesInAnotherTransaction);
        let was_first = self.bug == Some(Bug::HomeCommitsFirst);
        let home = self.at(shard);
        Self::answer(fate, || match home.decisions.get(&gid) {
            Some(Decision::Committed) if was_first => BranchAnswer::Done,
            _ => home.decide(gid, apart),
        })
    }

    /// Requests arrive that nobody waits for any more.
    pub(crate) fn deliver_late(&mut self, random: &mut Random) {
        let mode = self.mode;
        for (gid, shard, what) in std::mem::take(&mut self.late) {
            if random.below(2) == 0 {
                let shard = self.at(shard);
                shard.open.insert(gid);
                match what {
                    Late::Prepare => shard.prepare(gid, mode),
                    Late::Decide => shard.decide(gid, false),
                };
            }
        }
    }

    /// The tombstone probe.
    pub(crate) fn ask(&mut self, gid: Gid) -> Decision {
        let reads = self.bug == Some(Bug::AsksWithoutDeciding);
        let decisions = &mut self.at(gid.home()).decisions;
        match reads {
            true => decisions.get(&gid).copied().unwrap_or(Decision::Aborted),
            false => *decisions.entry(gid).or_insert(Decision::Aborted),
        }
    }

    pub(crate) fn commit(&mut self, gid: Gid, shard: ShardId, fate: Fate) -> BranchAnswer {
        let shard = self.at(shard);
        Self::answer(fate, || {
            if shard.open.remove(&gid) | shard.prepared.remove(&gid) {
                shard.committed.insert(gid, 1);
                return BranchAnswer::Done;
            }
            BranchAnswer::Lost("the connection is gone".to_string())
        })
    }

    /// Takes back what a branch has committed before its home.
    pub(crate) fn undo(&mut self, gid: Gid, shard: ShardId, fate: Fate) -> BranchAnswer {
        let apart = self.bug == Some(Bug::UndoesApart) && fate == Fate::AnswerLost;
        let shard = self.at(shard);
        Self::answer(fate, || {
            shard.undo(gid);
            if apart {
                shard.provisional.insert(gid);
            }
            BranchAnswer::Done
        })
    }

    pub(crate) fn roll_back(&mut self, gid: Gid, shard: ShardId, fate: Fate) -> BranchAnswer {
        let shard = self.at(shard);
        Self::answer(fate, || {
            shard.open.remove(&gid);
            shard.prepared.remove(&gid);
            BranchAnswer::Done
        })
    }

    /// Recovery ends a prepared branch.
    pub(crate) fn finish(&mut self, xid: Xid, decision: Decision) {
        let shard = self.at(xid.shard);
        let commits = decision == Decision::Committed;
        if shard.prepared.remove(&xid.gid) && commits {
            shard.committed.insert(xid.gid, 1);
        }
        match commits {
            true => drop(shard.provisional.remove(&xid.gid)),
            false => shard.undo(xid.gid),
        }
    }
}

impl Shard {
    fn prepare(&mut self, gid: Gid, mode: Mode) -> BranchAnswer {
        if !self.open.remove(&gid) {
            return BranchAnswer::Lost("the connection is gone".to_string());
        }
        match mode {
            Mode::Xa => drop(self.prepared.insert(gid)),
            Mode::Compensating => {
                self.committed.insert(gid, 1);
                self.provisional.insert(gid);
            }
        }
        BranchAnswer::Done
    }

    fn undo(&mut self, gid: Gid) {
        if self.provisional.remove(&gid) {
            *self.committed.entry(gid).or_default() -= 1;
        }
    }

    fn decide(&mut self, gid: Gid, apart: bool) -> BranchAnswer {
        if !apart && !self.open.contains(&gid) {
            return BranchAnswer::Lost("the connection is gone".to_string());
        }
        if self.decisions.contains_key(&gid) {
            self.open.remove(&gid);
            return BranchAnswer::Refused("somebody aborted it".to_string());
        }
        self.decisions.insert(gid, Decision::Committed);
        if self.open.remove(&gid) {
            self.committed.insert(gid, 1);
            return BranchAnswer::Done;
        }
        BranchAnswer::Lost("the connection is gone".to_string())
    }
}
