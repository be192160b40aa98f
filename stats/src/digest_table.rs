//! A worker's fixed-size digest table. The digests with the most total time are tracked individually, and all
//! others in one shared total. Every statement is counted in exactly one of these.
//!
//! Counting a statement of a tracked digest needs no allocation and no hash lookup.

use crate::cause::SlowCause;
use crate::details::DigestDetails;
use crate::digest::{Digest, DigestId};
use crate::digest_report::{DigestSet, DigestView};
use crate::histogram::Histogram;
use crate::sketch::Sketch;
use crate::statement_stats::{LATENCY_BITS, OTHERS, StatementStats, Subtotal};
use crate::totals::{Measurement, StatementTotals};
use std::collections::{BTreeMap, HashMap};
use std::rc::Rc;

/// Upper bound on the memory of a typical entry: strings, histogram, totals and index slot.
pub const DIGEST_BYTES: usize = 3_584;
/// Minimum capacity, regardless of the memory budget.
const DIGESTS_MIN: usize = 64;
/// A full table evicts one in this many of its digests at once.
const EVICT_ONE_IN: usize = 16;
/// Shards tracked individually per digest; further ones are counted together.
const SHARDS_MAX: usize = 64;
/// Users tracked individually per digest; further ones are counted together.
const USERS_MAX: usize = 16;

/// Subtotals by shard id or user name.
#[derive(Debug, Default)]
struct Subtotals<K> {
    known: Vec<(K, Subtotal)>,
    others: Subtotal,
}

impl<K> Subtotals<K> {
    fn add(&mut self, is_key: impl Fn(&K) -> bool, new: impl FnOnce() -> K, us: u64, max: usize) {
        let one = Subtotal {
            count: 1,
            total_us: us,
        };
        let has_room = self.known.len() < max;
        match self.known.iter_mut().find(|(key, _)| is_key(key)) {
            Some((_, subtotal)) => subtotal.merge(one),
            None if has_room => self.known.push((new(), one)),
            None => self.others.merge(one),
        }
    }

    fn named(&self, name: impl Fn(&K) -> String) -> BTreeMap<String, Subtotal> {
        let others = (self.others.count > 0).then(|| (OTHERS.to_string(), self.others));
        let known = self.known.iter().map(|(key, sum)| (name(key), *sum));
        known.chain(others).collect()
    }
}

/// [`StatementStats`] in a form that is cheap to add to.
#[derive(Debug, Default)]
struct Counters {
    totals: StatementTotals,
    latency: Histogram<LATENCY_BITS>,
    shards: Subtotals<u32>,
    users: Subtotals<Box<str>>,
    causes: BTreeMap<SlowCause, u64>,
}

impl Counters {
    fn add(&mut self, measurement: &Measurement<'_>) {
        self.totals.add(measurement);
        self.latency.add(measurement.total_us);
        for &(shard, us) in measurement.shards {
            self.shards.add(|s| *s == shard, || shard, us, SHARDS_MAX);
        }
        let user = measurement.user;
        let us = measurement.total_us;
        self.users
            .add(|u| **u == *user, || user.into(), us, USERS_MAX);
        if let Some(cause) = measurement.cause {
            *self.causes.entry(cause).or_default() += 1;
        }
    }

    fn stats(&self, shard_name: impl Fn(u32) -> String) -> StatementStats {
        StatementStats {
            totals: self.totals,
            latency: self.latency.buckets(),
            shards: self.shards.named(|id| shard_name(*id)),
            users: self.users.named(|name| name.to_string()),
            causes: self.causes.clone(),
        }
    }
}

#[derive(Debug)]
struct Entry {
    digest: Rc<Digest>,
    counters: Counters,
    kinds: Subtotals<&'static str>,
    details: DigestDetails,
}

impl Entry {
    fn add(&mut self, measurement: &Measurement<'_>) {
        self.counters.add(measurement);
        self.details.add(measurement);
        let kind = measurement.kind;
        let us = measurement.total_us;
        self.kinds.add(|k| *k == kind, || kind, us, usize::MAX);
    }
}

/// The contents of a digest table.
#[derive(Debug, Default)]
pub struct DigestCounts {
    /// The tracked digests.
    pub digests: DigestSet,
    /// The statements of all other digests.
    pub others: StatementStats,
}

/// Statistics per digest for one worker.
#[derive(Debug)]
pub struct DigestTable {
    entries: Vec<Entry>,
    indexes: HashMap<DigestId, u32>,
    /// The statements whose digest is not tracked.
    others: Counters,
    /// The statements of evicted digests, with shards named by their ids.
    evicted: StatementStats,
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
            others: Counters::default(),
            evicted: StatementStats::default(),
            sketch: Sketch::default(),
            threshold_us: 0,
            max: (bytes / DIGEST_BYTES).max(DIGESTS_MIN),
        }
    }

    /// Counts a statement.
    pub fn add(&mut self, digest: &Rc<Digest>, measurement: &Measurement<'_>) {
        let index = digest.index.get() as usize;
        if let Some(entry) = self.entries.get_mut(index)
            && entry.digest.id == digest.id
        {
            return entry.add(measurement);
        }
        match self.find_or_insert(digest, measurement.total_us) {
            Some(index) => {
                digest.index.set(index as u32);
                if let Some(entry) = self.entries.get_mut(index) {
                    entry.add(measurement);
                }
            }
            None => self.others.add(measurement),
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
        self.entries.push(Entry {
            digest: digest.clone(),
            counters: Counters::default(),
            kinds: Subtotals::default(),
            details: DigestDetails::default(),
        });
        Some(index)
    }

    /// Evicts the digests with the least total time. The sketch remembers their time, so they can be
    /// readmitted.
    fn evict(&mut self) {
        self.sketch.decay();
        let evicted = (self.entries.len() / EVICT_ONE_IN).max(1);
        let by_time = |e: &Entry| std::cmp::Reverse(e.counters.totals.total_us);
        self.entries.sort_by_key(by_time);
        let stay = self.entries.len().saturating_sub(evicted);
        for entry in self.entries.drain(stay..) {
            let total_us = entry.counters.totals.total_us;
            self.threshold_us = self.threshold_us.max(total_us);
            self.sketch.add(entry.digest.id, total_us);
            self.evicted
                .merge(&entry.counters.stats(|id| id.to_string()));
        }
        // Every remaining digest has at least as much time as the evicted ones.
        let least = self
            .entries
            .last()
            .map_or(0, |e| e.counters.totals.total_us);
        self.threshold_us = self.threshold_us.min(least);
        let ids = self.entries.iter().map(|e| e.digest.id);
        self.indexes = ids.zip(0..).collect();
    }

    /// Empties the table and returns its contents.
    pub fn take(&mut self, shard_name: impl Fn(u32) -> String) -> DigestCounts {
        let mut counts = DigestCounts {
            digests: DigestSet::default(),
            others: std::mem::take(&mut self.evicted),
        };
        let shards = std::mem::take(&mut counts.others.shards).into_iter();
        let named = shards.map(|(id, sum)| (id.parse().map_or(id, &shard_name), sum));
        counts.others.shards = named.collect();
        let untracked = std::mem::take(&mut self.others);
        counts.others.merge(&untracked.stats(&shard_name));
        for mut entry in self.entries.drain(..) {
            entry.details.kinds = entry.kinds.named(|kind| kind.to_string());
            let stats = entry.counters.stats(&shard_name);
            let view = DigestView::new(&entry.digest, stats, entry.details);
            counts.digests.add(view);
        }
        self.indexes.clear();
        if std::mem::take(&mut self.threshold_us) > 0 {
            self.sketch = Sketch::default();
        }
        counts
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

    fn take(table: &mut DigestTable) -> DigestCounts {
        table.take(|s| format!("s{s}"))
    }

    #[test]
    fn many_digests_stay_within_capacity_and_slow_ones_are_retained() {
        let mut table = DigestTable::new(1_000 * DIGEST_BYTES);
        let slow: Vec<_> = (0..100).map(|n| digest(format!("slow {n}"))).collect();
        let mut count = 0;
        let mut time = 0;
        for n in 0..200_000u64 {
            let one_off = digest(format!("one {n}"));
            let us = 50 + n % 100;
            table.add(&one_off, &took(us));
            table.add(&slow[n as usize % 100], &took(400));
            count += 2;
            time = time + us + 400;
        }
        assert!(table.entries.len() <= 1_000 && table.indexes.len() == table.entries.len());
        let counts = take(&mut table);
        for d in &slow {
            let found = counts.digests.get(d.id).map(|v| v.stats.totals.count);
            assert_eq!(found, Some(2_000), "{}", d.text);
        }
        // Nothing is lost: untracked digests are counted in `others`.
        let mut every = counts.others;
        counts.digests.iter().for_each(|v| every.merge(&v.stats));
        assert_eq!([every.totals.count, every.totals.total_us], [count, time]);
        let parts = [every.shards["s1"].count, every.users["app"].count];
        assert_eq!((parts, every.latency.count()), ([count; 2], count));
    }

    #[test]
    fn a_new_digest_is_admitted_once_it_has_used_enough_time() {
        let mut table = DigestTable::new(0);
        for n in 0..DIGESTS_MIN {
            table.add(&digest(n), &took(10_000));
        }
        let late = digest("late");
        (0..5_000).for_each(|_| table.add(&late, &took(1_000)));
        let counts = take(&mut table);
        assert!(counts.digests.get(late.id).unwrap().stats.totals.count > 4_000);
    }

    #[test]
    fn a_statement_is_taken_once_and_no_quantile_exceeds_the_maximum() {
        let mut table = DigestTable::new(0);
        let a = digest("a");
        let b = digest("b");
        table.add(&a, &took(1_000_001));
        let counts = take(&mut table);
        let stats = &counts.digests.get(a.id).unwrap().stats;
        assert_eq!([500, 990].map(|q| stats.quantile_us(q)), [1_000_001; 2]);
        // Both digests now cache the same index.
        [&b, &a, &a].iter().for_each(|d| table.add(d, &took(5)));
        let counts = take(&mut table);
        let count = |d: &Digest| counts.digests.get(d.id).unwrap().stats.totals.count;
        assert_eq!([count(&a), count(&b)], [2, 1]);
    }
}
