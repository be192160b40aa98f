//! Slows a shard's writers while the candidate of a switchover cannot catch up with them. No I/O.
//!
//! Writers may start only in the first part of each period. Unlike a delay for each statement, that has the
//! same effect for any number of clients and proxies.

use crate::observation::ReplicaSet;
use catalog::replication::PrimaryChangePhase;
use std::time::Duration;

const PERIOD_MS: u64 = 500;
/// How often the open part of a period may be halved.
const LEVEL_MAX: u32 = 5;
/// The time over which the speeds of the primary and the candidate are compared.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(2);

/// How much writers are slowed; not at all by default.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ThrottleLevel(u32);

impl ThrottleLevel {
    /// Returns how long a writer waits that arrives at this time, in Unix milliseconds.
    pub fn delay(self, now_ms: u64) -> Option<Duration> {
        let offset_ms = now_ms % PERIOD_MS;
        (offset_ms >= PERIOD_MS >> self.0).then(|| Duration::from_millis(PERIOD_MS - offset_ms))
    }
}

/// The numbers of transactions on the primary and on the candidate.
#[derive(Debug, Clone, Copy)]
struct Sample {
    at: Duration,
    committed: u64,
    applied: u64,
}

impl Sample {
    fn of(set: &ReplicaSet<'_>) -> Option<Self> {
        let change = set.shard.replication.change;
        let change = change.filter(|c| c.phase == PrimaryChangePhase::Preparing)?;
        let candidates = set.reachable_replicas().filter(|(replica, _)| {
            replica.is_active() && change.to.is_none_or(|id| id == replica.id)
        });
        Some(Self {
            at: set.now(),
            committed: set.primary()?.executed.count(),
            applied: candidates
                .map(|(_, status)| status.executed.count())
                .max()?,
        })
    }
}

/// Raises the level until the candidate applies twice as fast as the primary commits.
#[derive(Debug, Default)]
pub(crate) struct Throttle {
    last: Option<Sample>,
    level: ThrottleLevel,
}

impl Throttle {
    /// Records a round of probes, and returns the level.
    pub(crate) fn adjust(&mut self, set: &ReplicaSet<'_>) -> ThrottleLevel {
        match Sample::of(set) {
            Some(sample) => self.record(sample),
            None => *self = Self::default(),
        }
        self.level
    }

    fn record(&mut self, sample: Sample) {
        let last = *self.last.get_or_insert(sample);
        if sample.at < last.at + SAMPLE_INTERVAL {
            return;
        }
        self.last = Some(sample);
        let committed = sample.committed.saturating_sub(last.committed);
        let applied = sample.applied.saturating_sub(last.applied);
        // Fewer writes do not help an applier that is blocked.
        if applied > 0 && committed > applied / 2 {
            self.level = ThrottleLevel((self.level.0 + 1).min(LEVEL_MAX));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the commits per second that remain of 1,000, if the candidate applies so many.
    fn commits_per_s(applied_per_s: u64) -> u64 {
        let mut throttle = Throttle::default();
        let mut committed = 0;
        let mut rate = 0;
        for second in 0..60 {
            throttle.record(Sample {
                at: Duration::from_secs(second),
                committed,
                applied: second * applied_per_s,
            });
            rate = (0..1_000)
                .filter(|ms| throttle.level.delay(*ms).is_none())
                .count() as u64;
            committed += rate;
        }
        rate
    }

    #[test]
    fn writers_are_slowed_only_as_far_as_it_helps() {
        assert_eq!(
            [5_000, 600, 1, 0].map(commits_per_s),
            [1_000, 250, 30, 1_000]
        );
    }
}
