//! Compares the digests of two periods.

use crate::digest_report::{DigestOrder, DigestSet, DigestView};
use std::cmp::Reverse;

/// A digest has regressed if its mean latency has grown by at least half, and by this many microseconds.
const GROWTH_US_MIN: u64 = 1_000;

/// A digest that has become slower.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Regression<'a> {
    /// The digest in the baseline period.
    pub before: &'a DigestView,
    /// The digest in the period under study.
    pub after: &'a DigestView,
    /// The time that its statements would have saved at the earlier latency, in microseconds.
    pub added_us: u64,
}

/// The differences between a period and its baseline.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PeriodComparison<'a> {
    /// Digests that are not in the baseline, by total time.
    pub new: Vec<&'a DigestView>,
    /// Digests that have become slower, by added time.
    pub regressed: Vec<Regression<'a>>,
}

impl<'a> PeriodComparison<'a> {
    /// Compares the digests of `period` with those of `baseline`.
    pub fn of(baseline: &'a DigestSet, period: &'a DigestSet) -> Self {
        let mut comparison = Self::default();
        for after in period.sorted(DigestOrder::Time) {
            let Some(before) = baseline.get(after.id) else {
                comparison.new.push(after);
                continue;
            };
            let then = &before.stats.totals;
            let now = &after.stats.totals;
            let growth_us = now.mean_us().saturating_sub(then.mean_us());
            if growth_us >= GROWTH_US_MIN.max(then.mean_us() / 2) {
                comparison.regressed.push(Regression {
                    before,
                    after,
                    added_us: growth_us.saturating_mul(now.count),
                });
            }
        }
        comparison.regressed.sort_by_key(|r| Reverse(r.added_us));
        comparison
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Digest, DigestTable, Measurement};
    use std::rc::Rc;

    fn period(latencies: &[(&str, u64)]) -> DigestSet {
        let mut table = DigestTable::new(0);
        for &(text, total_us) in latencies {
            let m = Measurement {
                total_us,
                ..Default::default()
            };
            table.add(&Rc::new(Digest::new("", text.to_string())), &m);
        }
        table.take(|_| String::new()).digests
    }

    #[test]
    fn noise_is_no_regression() {
        let before = period(&[
            ("tiny", 100),
            ("steady", 10_000),
            ("worse", 10_000),
            ("gone", 5),
        ]);
        let after = period(&[
            ("tiny", 400),
            ("steady", 14_000),
            ("worse", 30_000),
            ("new", 5),
        ]);
        let PeriodComparison { new, regressed } = PeriodComparison::of(&before, &after);
        assert_eq!(Vec::from_iter(new.iter().map(|d| &d.text)), ["new"]);
        let regressed = Vec::from_iter(regressed.iter().map(|r| (&*r.after.text, r.added_us)));
        assert_eq!(regressed, [("worse", 20_000)]);
    }
}
