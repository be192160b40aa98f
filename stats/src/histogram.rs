//! Log-linear histograms. Each power of two is divided into 2^BITS equal buckets, so the relative error is at
//! most one in 2^BITS at any magnitude.

use serde::{Deserialize, Serialize};
use std::sync::atomic::{AtomicU64, Ordering};

/// Larger values are clamped to this: 19 hours in microseconds.
const LARGEST: u64 = (1 << 36) - 1;

const fn index(value: u64, bits: u32) -> usize {
    let value = if value > LARGEST { LARGEST } else { value };
    if value < 1 << bits {
        return value as usize;
    }
    let shift = value.ilog2() - bits;
    ((shift as usize) << bits) + (value >> shift) as usize
}

/// The largest value of a bucket.
const fn upper(index: usize, bits: u32) -> u64 {
    if index < 2 << bits {
        return index as u64;
    }
    let shift = (index >> bits) - 1;
    let rest = (index - (shift << bits)) as u64;
    ((rest + 1) << shift) - 1
}

/// A single-threaded histogram.
#[derive(Debug, Clone)]
pub struct Histogram<const BITS: u32>(Box<[u32]>);

impl<const BITS: u32> Default for Histogram<BITS> {
    fn default() -> Self {
        Self(vec![0; index(LARGEST, BITS) + 1].into())
    }
}

impl<const BITS: u32> Histogram<BITS> {
    /// Counts a value.
    pub fn add(&mut self, value: u64) {
        if let Some(n) = self.0.get_mut(index(value, BITS)) {
            *n = n.saturating_add(1);
        }
    }

    /// A snapshot of the non-empty buckets.
    pub fn buckets(&self) -> Buckets<BITS> {
        let counts = self.0.iter().map(|n| u64::from(*n));
        Buckets::of(counts)
    }
}

/// A histogram with one writer thread and concurrent readers.
#[derive(Debug)]
pub struct SharedHistogram<const BITS: u32>(Box<[AtomicU64]>);

impl<const BITS: u32> Default for SharedHistogram<BITS> {
    fn default() -> Self {
        let buckets = (0..=index(LARGEST, BITS)).map(|_| AtomicU64::new(0));
        Self(buckets.collect())
    }
}

impl<const BITS: u32> SharedHistogram<BITS> {
    /// Counts a value. Only one thread may call this: the lock-free increment is an atomic load and store.
    pub fn add(&self, value: u64) {
        if let Some(n) = self.0.get(index(value, BITS)) {
            n.store(n.load(Ordering::Relaxed) + 1, Ordering::Relaxed);
        }
    }

    /// A snapshot of the non-empty buckets.
    pub fn buckets(&self) -> Buckets<BITS> {
        Buckets::of(self.0.iter().map(|n| n.load(Ordering::Relaxed)))
    }
}

/// A histogram snapshot: the non-empty buckets in order, each with its count.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Buckets<const BITS: u32>(Vec<(u16, u64)>);

impl<const BITS: u32> Buckets<BITS> {
    fn of(counts: impl Iterator<Item = u64>) -> Self {
        let all = counts.enumerate().filter(|(_, n)| *n > 0);
        Self(all.map(|(i, n)| (i as u16, n)).collect())
    }

    fn combine(&mut self, other: &Self, with: impl Fn(u64, u64) -> u64) {
        for (bucket, n) in &other.0 {
            match self.0.binary_search_by_key(bucket, |(b, _)| *b) {
                Ok(at) => self.0[at].1 = with(self.0[at].1, *n),
                Err(at) => self.0.insert(at, (*bucket, with(0, *n))),
            }
        }
        self.0.retain(|(_, n)| *n > 0);
    }

    /// Adds the counts of another snapshot.
    pub fn merge(&mut self, other: &Self) {
        self.combine(other, u64::saturating_add);
    }

    /// The difference from an earlier snapshot.
    pub fn since(mut self, earlier: &Self) -> Self {
        self.combine(earlier, u64::saturating_sub);
        self
    }

    /// Total number of values.
    pub fn count(&self) -> u64 {
        self.0.iter().map(|(_, n)| n).sum()
    }

    /// The quantile given in thousandths (990 is p99); 0 if the histogram is empty.
    pub fn quantile(&self, thousandths: u64) -> u64 {
        let wanted = (self.count() * thousandths).div_ceil(1_000).max(1);
        let mut seen = 0;
        let found = self.0.iter().find(|(_, n)| {
            seen += n;
            seen >= wanted
        });
        found.map_or(0, |(bucket, _)| upper((*bucket).into(), BITS))
    }

    /// Like [`Self::quantile`], but the lower bound of its bucket, so that it never exceeds the maximum.
    pub fn quantile_floor(&self, thousandths: u64) -> u64 {
        let bucket = index(self.quantile(thousandths), BITS);
        bucket
            .checked_sub(1)
            .map_or(0, |below| upper(below, BITS) + 1)
    }

    /// Number of values below 2^`exponent`.
    pub fn below(&self, exponent: u32) -> u64 {
        let end = index(1 << exponent, BITS);
        let lower = self.0.iter().filter(|(b, _)| usize::from(*b) < end);
        lower.map(|(_, n)| n).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bucket_error_is_within_the_precision() {
        let values = (0..1_000).chain((10..36).flat_map(|e| [(1 << e) - 1, 1 << e, (1 << e) + 1]));
        for value in values {
            let high = upper(index(value, 6), 6);
            assert!(
                high >= value && high - value <= value / 64,
                "{value}: {high}"
            );
            assert_eq!(index(high, 6) + 1, index(high + 1, 6), "{value}");
        }
        assert_eq!(index(u64::MAX, 3), index(LARGEST, 3));
    }

    #[test]
    fn merged_histograms_give_combined_quantiles() {
        let mut fast = Histogram::<6>::default();
        let slow = SharedHistogram::<6>::default();
        (0..990).for_each(|_| fast.add(100));
        (0..10).for_each(|_| slow.add(1_000_000));
        let mut all = fast.buckets();
        all.merge(&slow.buckets());
        assert_eq!(all.count(), 1_000);
        assert_eq!([all.quantile(500), all.quantile(990)], [100, 100]);
        assert!((1_000_000..1_016_000).contains(&all.quantile(999)));
        assert!((984_000..=1_000_000).contains(&all.quantile_floor(999)));
        assert_eq!([all.below(6), all.below(7), all.below(20)], [0, 990, 1_000]);
        assert_eq!(all.since(&fast.buckets()), slow.buckets());
        assert_eq!(Buckets::<6>::default().quantile(990), 0);
    }
}
