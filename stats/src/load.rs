//! Load statistics: per-worker totals that other threads can read, and their per-second history.

use crate::histogram::{Buckets, SharedHistogram};
use crate::totals::Measurement;
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};
use utoipa::ToSchema;

/// Precision of the overall latency histogram: one part in 64.
pub const TOTAL_BITS: u32 = 6;
/// Length of the load history, in seconds.
pub const SECONDS_MAX: usize = 900;

/// Totals of one worker since startup. Only the worker's thread writes them.
#[derive(Debug, Default)]
pub struct WorkerTotals {
    latency: SharedHistogram<TOTAL_BITS>,
    total_us: AtomicU64,
    errors: AtomicU64,
    slow: AtomicU64,
}

fn add(sum: &AtomicU64, n: u64) {
    sum.store(sum.load(Ordering::Relaxed) + n, Ordering::Relaxed);
}

impl WorkerTotals {
    /// Counts a finished statement.
    pub fn add(&self, measurement: &Measurement<'_>) {
        self.latency.add(measurement.total_us);
        add(&self.total_us, measurement.total_us);
        add(&self.errors, measurement.error.is_some().into());
        add(&self.slow, measurement.is_slow.into());
    }

    /// A snapshot of the totals.
    pub fn load(&self) -> LoadTotals {
        LoadTotals {
            latency: self.latency.buckets(),
            total_us: self.total_us.load(Ordering::Relaxed),
            errors: self.errors.load(Ordering::Relaxed),
            slow: self.slow.load(Ordering::Relaxed),
            ..Default::default()
        }
    }
}

/// Load totals over a period.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LoadTotals {
    /// Latency histogram, in microseconds.
    #[schema(value_type = Vec<(u16, u64)>)]
    pub latency: Buckets<TOTAL_BITS>,
    /// Sum of the latencies, in microseconds.
    pub total_us: u64,
    /// Number of failed statements.
    pub errors: u64,
    /// Number of slow statements.
    pub slow: u64,
    /// Number of new client connections.
    #[serde(default)]
    pub connections: u64,
    /// Number of failed logins.
    #[serde(default)]
    pub failed_logins: u64,
}

impl LoadTotals {
    /// Adds the totals of another worker or proxy.
    pub fn merge(&mut self, other: &LoadTotals) {
        self.latency.merge(&other.latency);
        self.total_us += other.total_us;
        self.errors += other.errors;
        self.slow += other.slow;
        self.connections += other.connections;
        self.failed_logins += other.failed_logins;
    }

    /// The difference from an earlier snapshot.
    pub fn since(self, earlier: &LoadTotals) -> LoadTotals {
        LoadTotals {
            latency: self.latency.since(&earlier.latency),
            total_us: self.total_us.saturating_sub(earlier.total_us),
            errors: self.errors.saturating_sub(earlier.errors),
            slow: self.slow.saturating_sub(earlier.slow),
            connections: self.connections.saturating_sub(earlier.connections),
            failed_logins: self.failed_logins.saturating_sub(earlier.failed_logins),
        }
    }
}

/// The load of one second.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LoadSecond {
    /// The second, in Unix time.
    pub at_s: u64,
    /// Statements that ended during this second.
    pub load: LoadTotals,
    /// Client sessions at the end of this second.
    pub sessions: u64,
}

/// Per-second load for the last [`SECONDS_MAX`] seconds.
#[derive(Debug, Default)]
pub struct LoadHistory {
    seconds: VecDeque<LoadSecond>,
    before: LoadTotals,
}

impl LoadHistory {
    /// Records the cumulative totals at the end of a second.
    pub fn note(&mut self, at_s: u64, totals: LoadTotals, sessions: u64) {
        let load = totals.clone().since(&self.before);
        self.before = totals;
        self.seconds.push_back(LoadSecond {
            at_s,
            load,
            sessions,
        });
        if self.seconds.len() > SECONDS_MAX {
            self.seconds.pop_front();
        }
    }

    /// The seconds after `at_s`, oldest first.
    pub fn after(&self, at_s: u64) -> Vec<LoadSecond> {
        let new = self.seconds.iter().filter(|s| s.at_s > at_s);
        new.cloned().collect()
    }
}

/// Merges the histories of several proxies by second, oldest first. Their clocks may differ slightly.
pub fn merge_seconds(parts: impl IntoIterator<Item = Vec<LoadSecond>>) -> Vec<LoadSecond> {
    let mut all: std::collections::BTreeMap<u64, LoadSecond> = Default::default();
    for second in parts.into_iter().flatten() {
        let sum = all.entry(second.at_s).or_default();
        sum.at_s = second.at_s;
        sum.load.merge(&second.load);
        sum.sessions += second.sessions;
    }
    all.into_values().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn history_records_the_load_of_each_second() {
        let totals = WorkerTotals::default();
        let mut history = LoadHistory::default();
        for second in 1..=2_000 {
            for n in 0..second % 7 {
                totals.add(&Measurement {
                    total_us: 100 * n,
                    error: (n == 0).then_some(1),
                    ..Measurement::default()
                });
            }
            history.note(second, totals.load(), 3);
        }
        let seconds = history.after(0);
        assert_eq!(seconds.len(), SECONDS_MAX);
        for s in &seconds {
            let expected = s.at_s % 7;
            assert_eq!(s.load.latency.count(), expected);
            assert_eq!(s.load.errors, u64::from(expected > 0));
        }
        let both = merge_seconds([seconds.clone(), history.after(1_990)]);
        assert_eq!(both.len(), SECONDS_MAX);
        let last = both.last().unwrap();
        assert_eq!((last.at_s, last.sessions), (2_000, 6));
        assert_eq!(last.load.latency.count(), 2 * (2_000 % 7));
    }
}
