//! Merges the binlogs of random histories, with shards that are read at different speeds and producers that
//! die. `SHARDWRIGHT_SEEDS=10000 cargo test -p shardwright-producer` runs more seeds.

mod model;

use catalog::ShardId;
use catalog::stream::BarrierOutcome;
use fastrand::Rng;
use model::{Entry, History, ROWS, SHARDS, Write, random_history};
use producer::entry::BinlogEntryKind;
use producer::merger::{BinlogMerger, MergeStep};
use std::collections::{BTreeMap, VecDeque};
use stream::checkpoint::{MergeCheckpoint, ShardCheckpoint};

const ROUNDS_MAX: usize = 10_000;

#[derive(Debug, PartialEq)]
enum Violation {
    Deadlock,
    NotCommittedAsOne,
    OutOfOrder,
    Lost,
}

struct Producer<'h> {
    history: &'h History,
    merger: BinlogMerger<Vec<Write>>,
    queues: BTreeMap<ShardId, VecDeque<Entry>>,
    unpublished: Vec<Vec<Write>>,
}

impl<'h> Producer<'h> {
    fn start(history: &'h History, checkpoint: &MergeCheckpoint) -> Self {
        let queues = history.binlogs.iter().map(|(shard, binlog)| {
            let skipped = checkpoint[shard].resume_after();
            let unread = binlog.iter().filter(|entry| !skipped.has(entry.gtid));
            (*shard, unread.cloned().collect())
        });
        Producer {
            history,
            merger: BinlogMerger::resume(checkpoint.clone()),
            queues: queues.collect(),
            unpublished: Vec::new(),
        }
    }

    fn step(&mut self, shard: ShardId, rng: &mut Rng) {
        let cutovers = &self.history.cutovers;
        let is_catalog_stale = rng.bool();
        let outcome = |id| match cutovers.get(&id) {
            _ if is_catalog_stale => BarrierOutcome::Pending,
            Some(cutover) => BarrierOutcome::Committed(&cutover.barrier),
            None => BarrierOutcome::Aborted,
        };
        match self
            .merger
            .step(shard, self.queues.entry(shard).or_default(), outcome)
        {
            MergeStep::Transaction(transaction) => {
                let branches = transaction.branches.into_iter();
                let mut writes = Vec::from_iter(branches.flat_map(|branch| branch.rows));
                writes.sort();
                if transaction
                    .compensation
                    .is_none_or(|undo| undo.rows != writes)
                {
                    self.unpublished.push(writes);
                }
            }
            MergeStep::Barrier(barrier) => self.unpublished.push(vec![cutovers[&barrier.id].write]),
            _ => {}
        }
    }
}

fn merge(history: &History, rng: &mut Rng) -> Result<Vec<Vec<Write>>, Violation> {
    let mut checkpoint =
        MergeCheckpoint::from(SHARDS.map(|shard| (shard, ShardCheckpoint::default())));
    let mut published = Vec::new();
    let mut producer = Producer::start(history, &checkpoint);
    for _ in 0..ROUNDS_MAX {
        let shard = SHARDS[rng.usize(..SHARDS.len())];
        for _ in 0..rng.usize(..20) {
            producer.step(shard, rng);
        }
        match rng.u8(..10) {
            0 => producer = Producer::start(history, &checkpoint),
            1..=3 => {
                published.append(&mut producer.unpublished);
                checkpoint = producer.merger.checkpoint();
                if producer.queues.values().all(VecDeque::is_empty) {
                    assert!(checkpoint.values().all(|shard| shard.held.is_empty()));
                    return Ok(published);
                }
            }
            _ => {}
        }
    }
    Err(Violation::Deadlock)
}

/// Replays the stream of a random history, whose entries `sabotage` may change first.
fn simulate(seed: u64, sabotage: fn(&mut Entry)) -> Result<(), Violation> {
    let mut rng = Rng::with_seed(seed);
    let mut history = random_history(&mut rng);
    history.binlogs.values_mut().flatten().for_each(sabotage);
    let mut versions = [0; ROWS];
    for writes in merge(&history, &mut rng)? {
        if !history.committed.remove(&writes) {
            return Err(Violation::NotCommittedAsOne);
        }
        for write in writes {
            if versions[write.row] != write.old_version {
                return Err(Violation::OutOfOrder);
            }
            versions[write.row] += 1;
        }
    }
    if history.committed.is_empty() {
        Ok(())
    } else {
        Err(Violation::Lost)
    }
}

#[test]
fn each_commit_appears_once_whole_and_in_an_order_that_replays() {
    let seeds = std::env::var("SHARDWRIGHT_SEEDS")
        .ok()
        .and_then(|count| count.parse().ok());
    for seed in 0..seeds.unwrap_or(100) {
        assert_eq!(simulate(seed, |_| {}), Ok(()), "seed {seed}");
    }
}

#[test]
fn the_simulation_notices_a_missing_marker() {
    let finds = |violation: Violation, sabotage: fn(&mut Entry)| {
        let expected = Err(violation);
        (0..2_000).any(|seed| simulate(seed, sabotage) == expected)
    };
    assert!(finds(Violation::OutOfOrder, |entry| entry.released.clear()));
    assert!(finds(Violation::OutOfOrder, |entry| entry.fences.clear()));
    assert!(finds(Violation::Deadlock, |entry| {
        if let BinlogEntryKind::Decision { participants, .. } = &mut entry.kind {
            participants.pop();
        }
    }));
}
