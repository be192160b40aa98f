//! Receives statistics from the workers, sums them since startup, and passes them on to the history.

use peers::call::DigestsRequest;
use stats::history::{Interval, MINUTE_S};
use stats::{DigestReport, DigestSet, PartitionTable, StatementTotals};
use std::collections::BTreeSet;

const MINUTE_MS: u64 = MINUTE_S * 1_000;
/// A longer time between two collections means that the process was suspended or the clock was set.
const GAP_MS_MAX: u64 = 10 * MINUTE_MS;

/// What a worker has counted within one minute, or an event.
#[derive(Debug, Default)]
pub(crate) struct Batch {
    /// A time in that minute, in Unix seconds.
    pub at_s: u64,
    /// The statistics; the summary lacks the statements of the listed digests.
    pub interval: Interval,
}

/// The totals since startup.
#[derive(Debug, Default)]
pub(super) struct Collected {
    digests: DigestSet,
    /// The statements of all other digests.
    others: StatementTotals,
    digests_max: usize,
    pub partitions: PartitionTable,
    /// The time of the last collection, in Unix milliseconds.
    until_ms: u64,
}

impl Collected {
    pub(super) fn new(digests_max: usize, now_ms: u64) -> Self {
        Self {
            digests_max,
            until_ms: now_ms,
            ..Default::default()
        }
    }

    /// Adds the batches, and returns them for the history, oldest first, together with the time that has been
    /// recorded since the last call and the names of the `proxies`.
    pub(super) fn add(
        &mut self,
        batches: Vec<Batch>,
        proxies: &BTreeSet<String>,
        now_ms: u64,
    ) -> Vec<(u64, Interval)> {
        let mut all = Vec::new();
        for Batch { at_s, mut interval } in batches {
            self.others.merge(&interval.summary.stats.totals);
            self.partitions.merge(&interval.partitions);
            self.digests.merge(interval.digests.clone());
            let Interval {
                summary, digests, ..
            } = &mut interval;
            digests
                .iter()
                .for_each(|digest| summary.stats.merge(&digest.stats));
            all.push((at_s, interval));
        }
        self.others.merge(&self.digests.truncate(self.digests_max));
        let last_ms = std::mem::replace(&mut self.until_ms, now_ms);
        let from_ms = last_ms.clamp(now_ms.saturating_sub(GAP_MS_MAX), now_ms);
        for minute in from_ms / MINUTE_MS..=now_ms / MINUTE_MS {
            let start_ms = minute * MINUTE_MS;
            let mut interval = Interval::default();
            interval.summary.recorded_ms = now_ms.min(start_ms + MINUTE_MS) - from_ms.max(start_ms);
            interval.summary.proxies = proxies.clone();
            all.push((start_ms / 1_000, interval));
        }
        all.sort_by_key(|(at_s, _)| *at_s);
        all
    }

    pub(super) fn digests(&self, request: &DigestsRequest) -> DigestReport {
        match request.only {
            None => DigestReport::top(&self.digests, self.others, request.order, request.limit),
            Some(id) => DigestReport {
                digests: self.digests.get(id).cloned().into_iter().collect(),
                others: self.others,
            },
        }
    }
}
