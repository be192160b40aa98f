//! Simulates commits on model shards that lose requests and responses, crash and fail over, while proxies die
//! and others run recovery, and other transactions lock and read.
//! `SHARDWRIGHT_SEEDS=10000 cargo test -p shardwright-txn` runs more seeds. A failing seed is printed, and
//! `SHARDWRIGHT_SEED=n` runs it alone.

mod model;

use catalog::ShardId;
use model::reader::Reader;
use model::{Bug, Delivery, Mode, Random, Shards};
use shard::Decision;
use std::time::Duration;
use txn::branch_tracker::BranchTracker;
use txn::commit::{Branch, BranchResponse, BranchWork, Commit, CommitStep, CommitVerdict};
use txn::{Gid, Xid};

const SHARDS: u32 = 4;
const TRANSACTIONS: u32 = 12;
const STALE_READ: &str = "a read after a lock has missed its previous holder";
const ABORTED_READ: &str = "a transaction has committed on the undone branch";

/// How far the proxy has got with a COMMIT.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    NotBegun,
    Begun,
    /// The request that commits the transaction has been sent.
    CommitPoint,
}

/// A simulated transaction, or its last state if its proxy has died.
struct Transaction {
    gid: Gid,
    coordinator: ShardId,
    changed: Vec<ShardId>,
    /// Branches that hold locks and have changed nothing.
    locked: Vec<ShardId>,
    /// True if one of those had ended when COMMIT began.
    has_lost_locks: bool,
    /// True if the proxy ended one of those before it had tried to commit the changes.
    has_released_early: bool,
    phase: Phase,
    has_passed_gate: bool,
    commit: Commit,
    step: CommitStep,
    verdict: Option<CommitVerdict>,
    dead: bool,
}

impl Transaction {
    fn begin(n: u32, mode: Mode, random: &mut Random, shards: &mut Shards) -> Self {
        let coordinator = ShardId(random.below(SHARDS));
        let gid = Gid::new(Duration::from_secs(u64::from(n)), coordinator, [n as u8; 6]);
        let work = |random: &mut Random| match random.below(6) {
            0 => BranchWork::Read,
            1 | 2 => BranchWork::Locked,
            _ => BranchWork::Wrote,
        };
        let mut others = Vec::new();
        for shard in (0..SHARDS).map(ShardId).filter(|s| *s != coordinator) {
            if random.below(3) > 0 {
                let work = work(random);
                others.push(Branch {
                    shard,
                    work,
                    preparation: mode.preparation(shard),
                });
            }
        }
        let coordinator_branch = Branch {
            shard: coordinator,
            work: work(random),
            preparation: mode.preparation(coordinator),
        };
        let all = others.iter().chain([&coordinator_branch]);
        let having = |work| Vec::from_iter(all.clone().filter(|b| b.work == work).map(|b| b.shard));
        let changed = having(BranchWork::Wrote);
        let locked = having(BranchWork::Locked);
        for branch in all {
            shards.open(gid, branch.shard);
        }
        let (commit, step) = Commit::begin(coordinator_branch, others);
        Self {
            gid,
            coordinator,
            changed,
            locked,
            has_lost_locks: false,
            has_released_early: false,
            phase: Phase::NotBegun,
            has_passed_gate: false,
            commit,
            step,
            verdict: None,
            dead: false,
        }
    }

    fn is_over(&self) -> bool {
        self.dead || self.verdict.is_some()
    }

    /// Records what becomes of the locks in the step that is about to be sent.
    fn watch_locks(&mut self, shards: &Shards) {
        if self.phase == Phase::NotBegun {
            self.phase = Phase::Begun;
            self.has_lost_locks = self
                .locked
                .iter()
                .any(|s| !shards.holds_locks(self.gid, *s));
        }
        if let CommitStep::Commit(list) | CommitStep::CommitOnePhase(list) = &self.step {
            let releases = list.iter().any(|s| self.locked.contains(s));
            self.has_released_early |= releases && self.phase != Phase::CommitPoint;
        }
        if matches!(
            self.step,
            CommitStep::Decide | CommitStep::CommitOnePhase(_)
        ) {
            self.phase = Phase::CommitPoint;
        }
    }

    /// Sends one step and feeds the responses to the state machine.
    fn advance(&mut self, random: &mut Random, shards: &mut Shards) -> Result<(), String> {
        self.has_passed_gate |= self.commit.needs_gate();
        self.watch_locks(shards);
        let responses: Vec<(ShardId, BranchResponse)> = match &self.step {
            CommitStep::Done(verdict) => {
                self.verdict = Some(verdict.clone());
                // The remaining connections are closed.
                shards.disconnect(self.gid);
                return Ok(());
            }
            CommitStep::Prepare(list) => {
                let prepare =
                    |s: &mut Shards, gid, shard, delivery| s.prepare(Xid { gid, shard }, delivery);
                self.all(list, random, prepare, shards)
            }
            CommitStep::Confirm(list) => self.all(list, random, Shards::confirm, shards),
            CommitStep::Decide => self.all(
                &[self.coordinator],
                random,
                |s, gid, shard, delivery| s.decide(gid, shard, delivery),
                shards,
            ),
            CommitStep::QueryDecision => {
                let delivery = random.delivery();
                let response = match (delivery, shards.ask(self.gid)) {
                    (Delivery::Fine, Decision::Committed) => BranchResponse::Committed,
                    (Delivery::Fine, Decision::Aborted) => BranchResponse::Aborted,
                    _ => BranchResponse::Lost("ask".to_string()),
                };
                vec![(self.coordinator, response)]
            }
            CommitStep::Commit(list) | CommitStep::CommitOnePhase(list) => {
                self.all(list, random, Shards::commit, shards)
            }
            CommitStep::RollBack(list) => self.all(list, random, Shards::roll_back, shards),
            CommitStep::Compensate(list) => self.all(list, random, Shards::undo, shards),
        };
        self.step = self.commit.next(&responses);
        self.check_visibility(shards)
    }

    /// Checks what other sessions can see after a step, before recovery has repaired anything.
    fn check_visibility(&self, shards: &Shards) -> Result<(), String> {
        let gid = self.gid;
        if self.changed.iter().all(|s| shards.times(gid, *s) == 0) {
            return Ok(());
        }
        if self.changed.len() > 1 && !self.has_passed_gate {
            return Err(format!("{gid} is visible without a permit of the gate"));
        }
        if matches!(self.step, CommitStep::Done(CommitVerdict::RolledBack(_))) {
            return Err(format!("{gid} is visible, but is reported as rolled back"));
        }
        Ok(())
    }

    fn all(
        &self,
        list: &[ShardId],
        random: &mut Random,
        send: impl Fn(&mut Shards, Gid, ShardId, Delivery) -> BranchResponse,
        shards: &mut Shards,
    ) -> Vec<(ShardId, BranchResponse)> {
        let each = list.iter();
        each.map(|shard| (*shard, send(shards, self.gid, *shard, random.delivery())))
            .collect()
    }

    /// Checks atomicity, that no change commits without its locks, and that the outcome reported to the
    /// client matches the shards.
    fn check(&self, shards: &Shards) -> Result<(), String> {
        let times = self.changed.iter().map(|s| shards.times(self.gid, *s));
        let times: Vec<i32> = times.collect();
        if times.iter().any(|n| !(0..=1).contains(n)) {
            return Err(format!("{} is applied {times:?} times", self.gid));
        }
        let there = times.iter().filter(|n| **n == 1).count();
        if there != 0 && there != self.changed.len() {
            return Err(format!(
                "{} is committed on {there} of {:?}",
                self.gid, self.changed
            ));
        }
        if there > 0 && self.has_lost_locks {
            return Err(format!("{} is committed without its locks", self.gid));
        }
        if self.has_released_early {
            return Err(format!(
                "{} released locks before its commit point",
                self.gid
            ));
        }
        let is_there = there > 0 || self.changed.is_empty();
        match &self.verdict {
            Some(CommitVerdict::Committed { .. }) if !is_there => {
                Err(format!("{} is lost", self.gid))
            }
            Some(
                CommitVerdict::RolledBack(why) | CommitVerdict::CompensationPending { why, .. },
            ) if there > 0 => Err(format!(
                "{} is committed, but was reported as rolled back: {why}",
                self.gid
            )),
            _ => Ok(()),
        }
    }
}

fn recover(recovery: &mut BranchTracker, shards: &mut Shards, random: &mut Random, all: bool) {
    for shard in (0..SHARDS).map(ShardId) {
        recovery.note(shard, &shards.prepared(shard), Duration::ZERO);
    }
    for (gid, branches) in recovery.due(Duration::ZERO, Duration::ZERO) {
        if !all && random.below(2) == 0 {
            continue;
        }
        let decision = shards.ask(gid);
        for xid in branches {
            if all || random.below(4) > 0 {
                shards.finish(xid, decision);
            }
        }
    }
}

/// Perhaps begins a reader, and lets some of the others send a request.
fn advance_readers(readers: &mut Vec<Reader>, shards: &mut Shards, random: &mut Random) {
    shards.tick();
    if random.below(8) == 0 {
        let locked = ShardId(random.below(SHARDS));
        readers.push(Reader::begin(locked, ShardId(random.below(SHARDS)), shards));
    }
    for reader in readers.iter_mut().filter(|reader| !reader.is_over()) {
        if random.below(2) == 0 {
            reader.advance(shards);
        }
    }
}

/// Checks that a reader ends, has seen its lock's previous holders, and has committed on nothing undone.
fn finish_reader(
    mut reader: Reader,
    all: &[Transaction],
    shards: &mut Shards,
) -> Result<(), String> {
    const REQUESTS_MAX: u32 = 10;
    for _ in 0..REQUESTS_MAX {
        if !reader.is_over() {
            shards.tick();
            reader.advance(shards);
        }
    }
    if !reader.is_over() {
        return Err("a reader still waits after recovery".to_string());
    }
    for holder in all.iter().filter(|t| reader.predecessors.contains(&t.gid)) {
        let gid = holder.gid;
        let had_lock =
            holder.changed.contains(&reader.locked) || holder.locked.contains(&reader.locked);
        let has_changed =
            holder.changed.contains(&reader.read) && shards.times(gid, reader.read) > 0;
        let is_missed = reader
            .snapshot
            .as_ref()
            .is_some_and(|seen| !seen.contains(&gid));
        if had_lock && has_changed && is_missed {
            return Err(format!("{STALE_READ} {gid}"));
        }
    }
    let undone = reader.committed_on_undone(shards);
    undone.map_or(Ok(()), |xid| Err(format!("{ABORTED_READ} {xid}")))
}

fn run(seed: u64, mode: Mode, bug: Option<Bug>) -> Result<(), String> {
    let mut random = Random::new(seed);
    let mut shards = Shards::new(mode, bug);
    let mut recoveries = [BranchTracker::default(), BranchTracker::default()];
    let begin = |n| Transaction::begin(n, mode, &mut random, &mut shards);
    let mut all: Vec<Transaction> = (0..TRANSACTIONS).map(begin).collect();
    let mut readers = Vec::new();
    while all.iter().any(|t| !t.is_over()) {
        advance_readers(&mut readers, &mut shards, &mut random);
        match random.below(24) {
            0 => {
                let which = random.below(2) as usize;
                recover(&mut recoveries[which], &mut shards, &mut random, false);
            }
            1 => shards.crash(ShardId(random.below(SHARDS))),
            2 => shards.deliver_late(&mut random),
            4 if random.below(4) == 0 => shards.fail_over(ShardId(random.below(SHARDS))),
            n => {
                let which = random.below(TRANSACTIONS) as usize;
                let t = &mut all[which];
                if t.is_over() {
                    continue;
                }
                match n {
                    3 => {
                        shards.disconnect(t.gid);
                        t.dead = true;
                    }
                    _ => t.advance(&mut random, &mut shards)?,
                }
            }
        }
    }
    shards.deliver_late(&mut random);
    recover(&mut recoveries[0], &mut shards, &mut random, true);
    let left: usize = (0..SHARDS).map(|s| shards.prepared(ShardId(s)).len()).sum();
    if left > 0 {
        return Err(format!("{left} branches are still prepared"));
    }
    all.iter().try_for_each(|t| t.check(&shards))?;
    readers
        .into_iter()
        .try_for_each(|reader| finish_reader(reader, &all, &mut shards))
}

fn number(name: &str) -> Option<u64> {
    std::env::var(name).ok()?.parse().ok()
}

#[test]
fn commits_are_atomic_and_isolated_under_faults() {
    let seeds = match number("SHARDWRIGHT_SEED") {
        Some(one) => one..one + 1,
        None => 0..number("SHARDWRIGHT_SEEDS").unwrap_or(1000),
    };
    for seed in seeds {
        for mode in [Mode::Xa, Mode::Compensating, Mode::Mixed] {
            if let Err(what) = run(seed, mode, None) {
                panic!("seed {seed}, {mode:?}: {what}");
            }
        }
    }
}

/// Checks the simulation itself: it must detect each injected protocol violation.
#[test]
fn simulation_detects_injected_bugs() {
    let xa = Mode::Xa;
    let compensating = Mode::Compensating;
    for (mode, bug) in [
        (xa, Bug::AsksWithoutDeciding),
        (compensating, Bug::AsksWithoutDeciding),
        (xa, Bug::DecidesInAnotherTransaction),
        (compensating, Bug::DecidesInAnotherTransaction),
        (xa, Bug::PreparesNothing),
        (xa, Bug::TrustsReplacedPrimary),
        (compensating, Bug::TrustsReplacedPrimary),
        (compensating, Bug::UndoesNonAtomically),
        (compensating, Bug::HidesFailedUndo),
        (Mode::Mixed, Bug::HidesFailedUndo),
        (xa, Bug::CoordinatorCommitsFirst),
        (compensating, Bug::CoordinatorCommitsFirst),
    ] {
        let found = (0..2000).find(|seed| run(*seed, mode, Some(bug)).is_err());
        assert!(found.is_some(), "{mode:?} {bug:?}");
    }
}

#[test]
fn simulation_fails_without_each_rule_for_reads() {
    for (mode, bug, anomaly) in [
        (Mode::Xa, Bug::ReadsWithoutWaiting, STALE_READ),
        (Mode::Compensating, Bug::ReadsWithoutWaiting, STALE_READ),
        (Mode::Mixed, Bug::ReadsWithoutWaiting, STALE_READ),
        (
            Mode::Compensating,
            Bug::CommitsWithoutValidating,
            ABORTED_READ,
        ),
        (Mode::Compensating, Bug::ForgetsCompensations, ABORTED_READ),
    ] {
        let found = (0..2000).find_map(|seed| run(seed, mode, Some(bug)).err());
        assert!(
            found.as_ref().is_some_and(|what| what.starts_with(anomaly)),
            "{mode:?} {bug:?}: {found:?}"
        );
    }
}
