//! Decides from what the proxies know whether the shards must be asked for their lock waits.
//!
//! That is expensive just when many statements are slow: on a saturated server, and behind a hot row.

use super::StatementId;
use catalog::ShardId;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

/// The backoff after no, one, two, and more reads that found no cycle.
const BACKOFFS_MS: [u64; 4] = [0, 150, 300, 600];
/// The backoff falls by one step in this many seconds without a read.
const RECOVERY_S: u64 = 10;
/// If the oldest statement stays the same for this long, the shards are asked anyway: a server misses even a
/// local cycle if it consists of both row locks and metadata locks.
const STALL: Duration = Duration::from_secs(2);

/// A running statement of a distributed transaction.
#[derive(Debug, Clone)]
pub struct Suspect {
    /// The statement's id.
    pub id: StatementId,
    /// For how long it has run.
    pub age: Duration,
    /// The shards on which its transaction may hold locks.
    pub branches: Vec<ShardId>,
    /// Those of the branches on which it may be waiting.
    pub awaited: Vec<ShardId>,
}

/// What to do about the current suspects.
#[derive(Debug, PartialEq, Eq)]
pub enum Suspicion {
    /// They cannot form a cross-shard cycle.
    NoCycle,
    /// They may form one, but such statements have recently been merely slow. Check again soon.
    TooEarly,
    /// Read the lock waits of these shards.
    Read(BTreeSet<ShardId>),
}

/// What the detector remembers of earlier polls.
#[derive(Debug, Default)]
pub struct Screening {
    /// Index into [`BACKOFFS_MS`], as of `read_at`.
    step: usize,
    read_at: Option<Instant>,
    /// The oldest statement, and since when it has been that without a read of all shared shards.
    oldest: Option<(StatementId, Instant)>,
}

impl Screening {
    /// Judges the suspects of all proxies. The backoff is both their minimum age and the time between reads.
    pub fn judge(&mut self, suspects: &[Suspect], now: Instant) -> Suspicion {
        // Ages from different proxies jitter, so the oldest is replaced only once it has ended.
        self.oldest
            .take_if(|(id, _)| suspects.iter().all(|s| s.id != *id));
        if self.oldest.is_none() {
            self.oldest = suspects.iter().max_by_key(|s| s.age).map(|s| (s.id, now));
        }
        let mut suspects = Vec::from_iter(suspects);
        let shared = shared_shards(&suspects);
        if !shared.is_empty() && self.oldest.is_some_and(|(_, since)| now - since >= STALL) {
            return Suspicion::Read(shared);
        }
        if cycle_shards(&suspects).is_empty() {
            return Suspicion::NoCycle;
        }
        let backoff = Duration::from_millis(BACKOFFS_MS[self.step_at(now)]);
        suspects.retain(|s| s.age >= backoff);
        let shards = cycle_shards(&suspects);
        if shards.is_empty() || self.read_at.is_some_and(|at| now - at < backoff) {
            return Suspicion::TooEarly;
        }
        Suspicion::Read(shards)
    }

    /// Records that a read showed a cycle, which the next one must confirm without delay.
    pub fn found_cycle(&mut self) {
        self.step = 0;
    }

    /// Records that the read which was decided at `now` showed no cycle.
    pub fn found_nothing(&mut self, now: Instant) {
        self.step = (self.step_at(now) + 1).min(BACKOFFS_MS.len() - 1);
        self.read_at = Some(now);
        self.oldest.take_if(|(_, since)| now - *since >= STALL);
    }

    fn step_at(&self, now: Instant) -> usize {
        let recovered = self
            .read_at
            .map_or(0, |at| (now - at).as_secs() / RECOVERY_S);
        self.step.saturating_sub(recovered as usize)
    }
}

/// Returns the shards on which at least two suspects have branches.
fn shared_shards(suspects: &[&Suspect]) -> BTreeSet<ShardId> {
    let mut seen = BTreeSet::new();
    let branches = suspects.iter().flat_map(|s| s.branches.iter().copied());
    branches.filter(|shard| !seen.insert(*shard)).collect()
}

/// Returns the shards that a cross-shard cycle may pass through. It enters each of its shards by a statement
/// that waits there, and that has a branch on another of them.
fn cycle_shards(suspects: &[&Suspect]) -> BTreeSet<ShardId> {
    let mut shards = shared_shards(suspects);
    loop {
        let mut entered = BTreeSet::new();
        for suspect in suspects {
            let is_left = |shard: &ShardId| shards.contains(shard);
            if suspect.branches.iter().copied().filter(is_left).count() > 1 {
                entered.extend(suspect.awaited.iter().copied().filter(is_left));
            }
        }
        if entered == shards {
            return shards;
        }
        shards = entered;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: ShardId = ShardId(1);
    const B: ShardId = ShardId(2);
    const C: ShardId = ShardId(3);
    const SECOND: Duration = Duration::from_secs(1);

    /// Builds statements numbered from `first`, each with a lock on one shard and waiting on another.
    fn suspects(first: u64, age: Duration, edges: &[[ShardId; 2]]) -> Vec<Suspect> {
        let mut suspects = Vec::new();
        for (number, edge) in (first..).zip(edges) {
            suspects.push(Suspect {
                id: StatementId { proxy: 1, number },
                age,
                branches: edge.to_vec(),
                awaited: vec![edge[1]],
            });
        }
        suspects
    }

    #[test]
    fn a_possible_cycle_is_read_at_once() {
        let cycle = suspects(0, Duration::ZERO, &[[A, B], [B, C], [C, A]]);
        let verdict = Screening::default().judge(&cycle, Instant::now());
        assert_eq!(verdict, Suspicion::Read([A, B, C].into()));
    }

    #[test]
    fn the_queue_of_a_hot_row_is_read_only_when_it_stalls() {
        let queue = |first| suspects(first, 5 * SECOND, &[[B, A], [B, A], [C, A], [C, B]]);
        let mut screening = Screening::default();
        let mut now = Instant::now();
        for first in [0, 10, 20] {
            assert_eq!(screening.judge(&queue(first), now), Suspicion::NoCycle);
            now += STALL;
        }
        let all = Suspicion::Read([A, B, C].into());
        assert_eq!(screening.judge(&queue(20), now), all);
        screening.found_cycle();
        assert_eq!(screening.judge(&queue(20), now), all);
        screening.found_nothing(now);
        assert_eq!(screening.judge(&queue(20), now), Suspicion::NoCycle);
    }

    #[test]
    fn false_alarms_delay_reads_for_a_while() {
        let pair = |first, age| suspects(first, age, &[[A, B], [B, A]]);
        let mut screening = Screening::default();
        let now = Instant::now();
        (0..9).for_each(|_| screening.found_nothing(now));
        let both = Suspicion::Read([A, B].into());
        assert_eq!(screening.judge(&pair(0, SECOND), now), Suspicion::TooEarly);
        assert_eq!(
            screening.judge(&pair(2, SECOND / 2), now + SECOND),
            Suspicion::TooEarly
        );
        assert_eq!(screening.judge(&pair(4, SECOND), now + SECOND), both);
        assert_eq!(
            screening.judge(&pair(6, Duration::ZERO), now + 30 * SECOND),
            both
        );
    }
}
