//! A worker's fixed-size digest table. The digests with the most total time are tracked individually, and all
//! others in one shared total. Every statement is counted in exactly one of these.
//!
//! Counting a statement of a tracked digest needs no allocation and no hash lookup.

use crate::digest::{Digest, DigestId};
use crate::digest_report::{DigestOrder, DigestReport, DigestView, LATENCY_BITS, ShardTotals};
use crate::histogram::Histogram;
use crate::sketch::Sketch;
use crate::totals::{Measurement, StatementTotals};
use std::collections::HashMap;
use std::rc::Rc;

/// Upper bound on the memory of an entry: strings, histogram, totals and index slot.
const ENTRY_BYTES: usize = 3_072;
/// Minimum capacity, regardless of the memory budget.
const DIGESTS_MIN: usize = 64;
/// A full table evicts one in this many of its digests at once.
const EVICT_ONE_IN: usize = 16;
/// Shards tracked individually per digest; further ones are counted together.
const SHARDS_MAX: usize = 8;
/// User names recorded per digest.
const USERS_MAX: usize = 4;

/// Statement counts per shard.
#[derive(Debug, Default)]
struct ByShard {
    known: [(u32, ShardTotals); SHARDS_MAX],
    others: u64,
}

impl ByShard {
    fn add(&mut self, (shard, waited_us): (u32, u64)) {
        let same_or_free = |(s, t): &&mut (u32, ShardTotals)| t.count == 0 || *s == shard;
        match self.known.iter_mut().find(same_or_free) {
            Some((known, tally)) => {
                *known = shard;
                tally.merge(ShardTotals {
                    count: 1,
                    waited_us,
                });
            }
            None => self.others += 1,
        }
    }
}

#[derive(Debug)]
struct Entry {
    digest: Rc<Digest>,
    totals: StatementTotals,
    latency: Histogram<LATENCY_BITS>,
    shards: ByShard,
    users: Vec<Box<str>>,
}

impl Entry {
    fn new(digest: &Rc<Digest>) -> Self {
        Self {
            digest: digest.clone(),
            totals: StatementTotals::default(),
            latency: Histogram::default(),
            shards: ByShard::default(),
            users: Vec::new(),
        }
    }

    fn add(&mut self, m: &Measurement<'_>) {
        self.totals.add(m);
        self.latency.add(m.total_us);
        m.shards.iter().for_each(|s| self.shards.add(*s));
        let is_new = !self.users.iter().any(|u| **u == *m.user);
        if is_new && self.users.len() < USERS_MAX {
            self.users.push(m.user.into());
        }
    }
}

/// Statistics per digest for one worker.
#[derive(Debug)]
pub struct DigestTable {
    entries: Vec<Entry>,
    indexes: HashMap<DigestId, u32>,
    /// Totals of the statements whose digest is not tracked.
    others: StatementTotals,
    sketch: Sketch,
    /// Once the table is full, a digest needs more total time than this to be admitted.
    threshold_us: u64,
    max: usize,
}

impl DigestTable {
    /// Creates a table that uses at most `bytes`, subject to a small minimum capacity.
    pub fn new(bytes: usize) -> Self {
        Self {
            entries: Vec::new(),
            indexes: HashMap::new(),
            others: StatementTotals::default(),
            sketch: Sketch::default(),
            threshold_us: 0,
            max: (bytes / ENTRY_BYTES).max(DIGESTS_MIN),
        }
    }

    /// Counts a statement.
    pub fn add(&mut self, digest: &Rc<Digest>, m: &Measurement<'_>) {
        let index = digest.index.get() as usize;
        if let Some(entry) = self.entries.get_mut(index)
            && entry.digest.id == digest.id
        {
            return entry.add(m);
        }
        match self.find_or_insert(digest, m.total_us) {
            Some(index) => {
                digest.index.set(index as u32);
                if let Some(entry) = self.entries.get_mut(index) {
                    entry.add(m);
                }
            }
            None => self.others.add(m),
        }
    }

    /// Counts a statement that has no digest because it could not be tokenized.
    pub fn add_other(&mut self, m: &Measurement<'_>) {
        self.others.add(m);
    }

    /// Finds or inserts the entry of a digest; `None` if the table is full of digests with more total time.
    fn find_or_insert(&mut self, digest: &Rc<Digest>, us: u64) -> Option<usize> {
        if let Some(index) = self.indexes.get(&digest.id) {
            return Some(*index as usize);
        }
        if self.entries.len() >= self.max {
            if self.sketch.add(digest.id, us) <= self.threshold_us {
                return None;
            }
            self.evict();
        }
        let index = self.entries.len();
        self.indexes.insert(digest.id, index as u32);
        self.entries.push(Entry::new(digest));
        Some(index)
    }

    /// Evicts the digests with the least total time. The sketch remembers their time, so they can be
    /// readmitted.
    fn evict(&mut self) {
        self.sketch.decay();
        let evicted = (self.entries.len() / EVICT_ONE_IN).max(1);
        let by_time = |e: &Entry| std::cmp::Reverse(e.totals.total_us);
        self.entries.sort_by_key(by_time);
        let stay = self.entries.len().saturating_sub(evicted);
        for entry in self.entries.drain(stay..) {
            let total_us = entry.totals.total_us;
            self.threshold_us = self.threshold_us.max(total_us);
            self.sketch.add(entry.digest.id, total_us);
            self.others.merge(&entry.totals);
        }
        // Every remaining digest has at least as much time as the evicted ones.
        let least = self.entries.last().map_or(0, |e| e.totals.total_us);
        self.threshold_us = self.threshold_us.min(least);
        let ids = self.entries.iter().map(|e| e.digest.id);
        self.indexes = ids.zip(0..).collect();
    }

    /// Reports the top `limit` digests by `order`, or just the digest `only`, plus the totals of the rest.
    pub fn report(
        &self,
        order: DigestOrder,
        limit: usize,
        only: Option<DigestId>,
        shard_name: impl Fn(u32) -> String,
    ) -> DigestReport {
        let mut chosen: Vec<&Entry> = match only {
            None => self.entries.iter().collect(),
            Some(id) => self.entries.iter().filter(|e| e.digest.id == id).collect(),
        };
        let rank = |e: &&Entry| std::cmp::Reverse(order.rank(&e.totals));
        if chosen.len() > limit {
            chosen.select_nth_unstable_by_key(limit, rank);
        }
        let omitted = chosen.split_off(chosen.len().min(limit));
        let mut others = self.others;
        omitted.iter().for_each(|e| others.merge(&e.totals));
        DigestReport {
            digests: chosen.into_iter().map(|e| e.view(&shard_name)).collect(),
            others,
            known: self.entries.len() as u64,
        }
    }
}

impl Entry {
    fn view(&self, shard_name: impl Fn(u32) -> String) -> DigestView {
        let known = self.shards.known.iter().filter(|(_, t)| t.count > 0);
        DigestView {
            id: self.digest.id,
            database: self.digest.database.to_string(),
            text: self.digest.text.to_string(),
            totals: self.totals,
            latency: self.latency.buckets(),
            shards: known.map(|(s, t)| (shard_name(*s), *t)).collect(),
            more_shards: self.shards.others,
            users: self.users.iter().map(|u| u.to_string()).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn digest(text: impl ToString) -> Rc<Digest> {
        Rc::new(Digest::new("shop", text.to_string()))
    }

    fn took(total_us: u64) -> Measurement<'static> {
        Measurement {
            total_us,
            shards: &[(1, 10)],
            user: "app",
            ..Default::default()
        }
    }

    fn all(table: &DigestTable) -> DigestReport {
        table.report(DigestOrder::Time, usize::MAX, None, |s| format!("s{s}"))
    }

    #[test]
    fn many_digests_stay_within_capacity_and_slow_ones_are_retained() {
        let mut table = DigestTable::new(1_000 * ENTRY_BYTES);
        let slow: Vec<_> = (0..100).map(|n| digest(format!("slow {n}"))).collect();
        let (mut count, mut time) = (0, 0);
        for n in 0..200_000u64 {
            let (one_off, us) = (digest(format!("one {n}")), 50 + n % 100);
            table.add(&one_off, &took(us));
            table.add(&slow[n as usize % 100], &took(400));
            (count, time) = (count + 2, time + us + 400);
        }
        assert!(table.entries.len() <= 1_000 && table.indexes.len() == table.entries.len());
        let sums = all(&table);
        let found = |d: &Rc<Digest>| sums.digests.iter().find(|v| v.id == d.id);
        for d in &slow {
            assert_eq!(found(d).map(|v| v.totals.count), Some(2_000), "{}", d.text);
        }
        // Nothing is lost: untracked digests are counted in `others`.
        let mut every = sums.others;
        sums.digests.iter().for_each(|v| every.merge(&v.totals));
        assert_eq!([every.count, every.total_us], [count, time]);
    }

    #[test]
    fn a_new_digest_is_admitted_once_it_has_used_enough_time() {
        let mut table = DigestTable::new(0);
        for n in 0..DIGESTS_MIN {
            table.add(&digest(n), &took(10_000));
        }
        let late = digest("late");
        (0..5_000).for_each(|_| table.add(&late, &took(1_000)));
        let found = all(&table).digests.into_iter().find(|v| v.id == late.id);
        assert!(found.is_some_and(|v| v.totals.count > 4_000));
    }

    #[test]
    fn a_report_has_the_top_digests_and_the_total_of_the_rest() {
        let mut table = DigestTable::new(0);
        for n in 1..=10u64 {
            let d = digest(n);
            (0..n).for_each(|_| table.add(&d, &took(1_000 / n)));
        }
        let sums = table.report(DigestOrder::Count, 3, None, |s| format!("s{s}"));
        let mut counts: Vec<_> = sums.digests.iter().map(|d| d.totals.count).collect();
        counts.sort_unstable();
        assert_eq!(
            (counts, sums.others.count),
            (vec![8, 9, 10], 1 + 2 + 3 + 4 + 5 + 6 + 7)
        );
        let one = table.report(DigestOrder::Time, 3, Some(digest(4).id), |s| {
            format!("s{s}")
        });
        assert_eq!(one.digests.len(), 1);
        let of_four = ShardTotals {
            count: 4,
            waited_us: 40,
        };
        assert_eq!(one.digests[0].shards.get("s1"), Some(&of_four));
    }
}
