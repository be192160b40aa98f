//! Tells a server whose disk is full or hangs from one that is only busy. Both respond to probes.

use super::{FailoverPolicy, ServerStatus};
use shard::GtidSet;
use std::time::Duration;

/// A large commit holds up all others while it writes its binlog. Any working disk is faster than this.
const COMMITTED_ROWS_PER_S_MIN: u64 = 10_000;

/// Commits that are writing to disk, and wait neither for a lock nor for an acknowledgement.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct SlowCommit {
    /// The number of rows that they have changed.
    pub rows: u64,
    /// True if the server says that one of them waits for disk space.
    pub waits_for_space: bool,
}

/// A receiver that is writing an event. It gets neither events nor heartbeats meanwhile.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct BusyReceiver {
    /// The server's description of what it does.
    pub state: String,
    /// Its offset in the source's binlog.
    pub position: u64,
}

/// Measures for how long consecutive probes have found the same value.
#[derive(Debug, Default)]
struct Unchanged<T>(Option<(T, Duration)>);

impl<T: PartialEq> Unchanged<T> {
    fn record(&mut self, value: Option<T>, now: Duration) -> Duration {
        if self.0.as_ref().map(|(known, _)| known) != value.as_ref() {
            self.0 = value.map(|value| (value, now));
        }
        let since = self.0.as_ref().map_or(now, |(_, since)| *since);
        now.saturating_sub(since)
    }
}

/// Follows the writes of one server.
#[derive(Debug, Default)]
pub(super) struct StallDetector {
    executed: Unchanged<GtidSet>,
    receiver_position: Unchanged<u64>,
    deadlock_position: Unchanged<GtidSet>,
    /// How long its applier has waited for a prepared XA branch.
    pub deadlocked_for: Duration,
}

impl StallDetector {
    /// Records a probe. Returns the symptom if the server's disk has stalled.
    pub(super) fn record(
        &mut self,
        status: &ServerStatus,
        policy: &FailoverPolicy,
        now: Duration,
    ) -> Option<String> {
        let deadlock = status
            .is_applier_deadlocked
            .then(|| status.executed.clone());
        self.deadlocked_for = self.deadlock_position.record(deadlock, now);
        let commit = status.slow_commit;
        let committing_for = self
            .executed
            .record(commit.map(|_| status.executed.clone()), now);
        let receiver = status
            .source
            .as_ref()
            .and_then(|s| s.busy_receiver.as_ref());
        let writing_for = self
            .receiver_position
            .record(receiver.map(|r| r.position), now);
        if let Some(receiver) = receiver.filter(|_| writing_for >= policy.failed_after) {
            return Some(format!(
                "it cannot write its relay log ({})",
                receiver.state
            ));
        }
        let commit = commit?;
        let (limit, cause) = if commit.waits_for_space {
            (policy.failed_after, "is full")
        } else {
            let allowance = Duration::from_secs(commit.rows / COMMITTED_ROWS_PER_S_MIN);
            (policy.failed_after * 2 + allowance, "is full or hangs")
        };
        (committing_for >= limit).then(|| format!("no commit finishes, because its disk {cause}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns after how many seconds a server is reported whose commits all take `commit_s`.
    fn reported_after(rows: u64, commit_s: u64) -> Option<u64> {
        let policy = FailoverPolicy::of(&catalog::Catalog::default());
        let mut detector = StallDetector::default();
        (0..600).find(|second| {
            let status = ServerStatus {
                executed: format!("0-1-{}", second / commit_s).parse().unwrap(),
                slow_commit: Some(SlowCommit {
                    rows,
                    waits_for_space: false,
                }),
                ..ServerStatus::default()
            };
            detector
                .record(&status, &policy, Duration::from_secs(*second))
                .is_some()
        })
    }

    #[test]
    fn overload_and_large_commits_are_no_stall() {
        assert_eq!(reported_after(1, 5), None);
        assert_eq!(reported_after(1_000_000, 60), None);
        assert_eq!(reported_after(1, 60), Some(6));
        assert_eq!(reported_after(1_000_000, 600), Some(106));
    }
}
