//! Commits over model shards that lose requests and answers, die and come back, while proxies die and others
//! recover. `SHARDWRIGHT_SEEDS=10000 cargo test -p shardwright-txn` runs more; a seed that fails is printed,
//! and `SHARDWRIGHT_SEED=n` runs it alone.

mod model;

use catalog::ShardId;
use model::{Bug, Fate, Mode, Random, Shards};
use std::time::Duration;
use txn::commit::{Branch, BranchAnswer, Commit, CommitStep, CommitVerdict};
use txn::recovery::{Decision, Recovery};
use txn::{Gid, Xid};

const SHARDS: u32 = 4;
const TRANSACTIONS: u32 = 12;

/// A transaction whose proxy lives, or the last that is known of it.
struct Transaction {
    gid: Gid,
    home: ShardId,
    changed: Vec<ShardId>,
    /// Branches that have committed before home, or may have: mode `compensating`.
    provisional: Vec<ShardId>,
    commit: Commit,
    step: CommitStep,
    verdict: Option<CommitVerdict>,
    dead: bool,
}

impl Transaction {
    fn begin(n: u32, random: &mut Random, shards: &mut Shards) -> Self {
        let home = ShardId(random.below(SHARDS));
        let gid = Gid::new(Duration::from_secs(u64::from(n)), home, [n as u8; 6]);
        let wrote = |random: &mut Random| random.below(4) > 0;
        let mut others = Vec::new();
        for shard in (0..SHARDS).map(ShardId).filter(|s| *s != home) {
            if random.below(3) > 0 {
                let wrote = wrote(random);
                others.push(Branch { shard, wrote });
            }
        }
        let at_home = Branch {
            shard: home,
            wrote: wrote(random),
        };
        let all = others.iter().chain([&at_home]);
        let changed: Vec<ShardId> = all.clone().filter(|b| b.wrote).map(|b| b.shard).collect();
        for branch in all {
            shards.open(gid, branch.shard);
        }
        let (commit, step) = Commit::begin(at_home, others);
        Self {
            gid,
            home,
            changed,
            provisional: Vec::new(),
            commit,
            step,
            verdict: None,
            dead: false,
        }
    }

    fn is_over(&self) -> bool {
        self.dead || self.verdict.is_some()
    }

    /// Sends one step and takes the answers.
    fn go_on(&mut self, mode: Mode, random: &mut Random, shards: &mut Shards) {
        let answers: Vec<(ShardId, BranchAnswer)> = match &self.step {
            CommitStep::Done(verdict) => {
                self.verdict = Some(verdict.clone());
                // Connections that are left are closed.
                shards.disconnect(self.gid);
                return;
            }
            CommitStep::Prepare(list) => {
                let prepare =
                    |s: &mut Shards, gid, shard, fate| s.prepare(Xid { gid, shard }, fate);
                let answers = self.all(list, random, prepare, shards);
                if mode == Mode::Compensating {
                    self.provisional = list.clone();
                }
                answers
            }
            CommitStep::Decide => self.all(
                &[self.home],
                random,
                |s, gid, shard, fate| s.decide(gid, shard, fate),
                shards,
            ),
            CommitStep::Ask => {
                let fate = random.fate();
                let answer = match (fate, shards.ask(self.gid)) {
                    (Fate::Fine, Decision::Committed) => BranchAnswer::Committed,
                    (Fate::Fine, Decision::Aborted) => BranchAnswer::Aborted,
                    _ => BranchAnswer::Lost("ask".to_string()),
                };
                vec![(self.home, answer)]
            }
            CommitStep::Commit(list) | CommitStep::CommitAlone(list) => self.all(
                &self.not_provisional(list),
                random,
                |s, gid, shard, fate| s.commit(gid, shard, fate),
                shards,
            ),
            CommitStep::RollBack(list) => {
                let rest = self.not_provisional(list);
                let roll_back = |s: &mut Shards, gid, shard, fate| s.roll_back(gid, shard, fate);
                let undo = |s: &mut Shards, gid, shard, fate| s.undo(gid, shard, fate);
                let mut answers = self.all(&rest, random, roll_back, shards);
                answers.extend(self.all(&self.provisional, random, undo, shards));
                answers
            }
        };
        self.step = self.commit.next(&answers);
    }

    fn not_provisional(&self, list: &[ShardId]) -> Vec<ShardId> {
        let rest = list.iter().filter(|s| !self.provisional.contains(s));
        rest.copied().collect()
    }

    fn all(
        &self,
        list: &[ShardId],
        random: &mut Random,
        send: impl Fn(&mut Shards, Gid, ShardId, Fate) -> BranchAnswer,
        shards: &mut Shards,
    ) -> Vec<(ShardId, BranchAnswer)> {
        let each = list.iter();
        each.map(|shard| (*shard, send(shards, self.gid, *shard, random.fate())))
            .collect()
    }

    /// What the client was told against what the shards have.
    fn check(&self, shards: &Shards) -> Result<(), String> {
        let times = self.changed.iter().map(|s| shards.times(self.gid, *s));
        let times: Vec<i32> = times.collect();
        if times.iter().any(|n| !(0..=1).contains(n)) {
            return Err(format!("{} is there {times:?} times", self.gid));
        }
        let there = times.iter().filter(|n| **n == 1).count();
        if there != 0 && there != self.changed.len() {
            return Err(format!("{} is on {there} of {:?}", self.gid, self.changed));
        }
        let is_there = there > 0 || self.changed.is_empty();
        match &self.verdict {
            Some(CommitVerdict::Committed { .. }) if !is_there => {
                Err(format!("{} is lost", self.gid))
            }
            Some(CommitVerdict::RolledBack(why)) if there > 0 => {
                Err(format!("{} is there, though refused: {why}", self.gid))
            }
            _ => Ok(()),
        }
    }
}

fn recover(recovery: &mut Recovery, shards: &mut Shards, random: &mut Random, all: bool) {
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

fn run(seed: u64, mode: Mode, bug: Option<Bug>) -> Result<(), String> {
    let (mut random, mut shards) = (Random::new(seed), Shards::new(mode, bug));
    let mut recoveries = [Recovery::default(), Recovery::default()];
    let begin = |n| Transaction::begin(n, &mut random, &mut shards);
    let mut all: Vec<Transaction> = (0..TRANSACTIONS).map(begin).collect();
    while all.iter().any(|t| !t.is_over()) {
        match random.below(24) {
            0 => {
                let which = random.below(2) as usize;
                recover(&mut recoveries[which], &mut shards, &mut random, false);
            }
            1 => shards.crash(ShardId(random.below(SHARDS))),
            2 => shards.deliver_late(&mut random),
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
                    _ => t.go_on(mode, &mut random, &mut shards),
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
    all.iter().try_for_each(|t| t.check(&shards))
}

fn number(name: &str) -> Option<u64> {
    std::env::var(name).ok()?.parse().ok()
}

#[test]
fn all_or_nothing_whatever_dies() {
    let seeds = match number("SHARDWRIGHT_SEED") {
        Some(one) => one..one + 1,
        None => 0..number("SHARDWRIGHT_SEEDS").unwrap_or(1000),
    };
    for seed in seeds {
        for mode in [Mode::Xa, Mode::Compensating] {
            if let Err(what) = run(seed, mode, None) {
                panic!("seed {seed}, {mode:?}: {what}");
            }
        }
    }
}

/// The simulation would notice: each rule of the protocol left out breaks it.
#[test]
fn it_finds_planted_faults() {
    let (xa, compensating) = (Mode::Xa, Mode::Compensating);
    for (mode, bug) in [
        (xa, Bug::AsksWithoutDeciding),
        (compensating, Bug::AsksWithoutDeciding),
        (xa, Bug::DecidesInAnotherTransaction),
        (compensating, Bug::DecidesInAnotherTransaction),
        (xa, Bug::PreparesNothing),
        (compensating, Bug::UndoesApart),
        (xa, Bug::HomeCommitsFirst),
        (compensating, Bug::HomeCommitsFirst),
    ] {
        let found = (0..2000).find(|seed| run(*seed, mode, Some(bug)).is_err());
        assert!(found.is_some(), "{mode:?} {bug:?}");
    }
}
