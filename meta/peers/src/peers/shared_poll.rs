//! Lets the oldest proxy poll the shards for all. It holds no lease: another proxy skips a poll only if the
//! oldest confirms a recent one that found nothing. After any failure, each proxy polls for itself.

use super::Peers;
use crate::call::{PollRequest, PollTask, SharedInspection};
use std::collections::BTreeMap;
use std::sync::{MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// A frozen proxy delays another's poll by this fraction (1/n) of the interval, within the bounds below.
const REPLY_DIVISOR: u32 = 20;
const REPLY_TIMEOUT_MIN: Duration = Duration::from_millis(250);
const REPLY_TIMEOUT_MAX: Duration = Duration::from_secs(2);
/// A proxy polls for itself after this many intervals, or after `TRUSTED_MIN` if that is longer.
const TRUSTED_INTERVALS: u32 = 100;
const TRUSTED_MIN: Duration = Duration::from_secs(600);

/// A poll that reached every shard and found nothing that concerns other proxies.
pub(super) struct CleanPoll {
    interval: Duration,
    epoch: u64,
    ended: Instant,
}

impl CleanPoll {
    fn covers(&self, request: PollRequest, now: Instant) -> bool {
        // The next poll gets half an interval to finish.
        now.duration_since(self.ended) < self.interval.saturating_mul(3) / 2
            && self.interval <= request.interval
            && self.epoch >= request.epoch
    }
}

/// One proxy's part in a periodic check that several proxies may safely run at once.
pub struct SharedPoll {
    peers: Peers,
    task: PollTask,
    interval: Duration,
    /// Since when polls may be skipped; `None` if this proxy must run the next one.
    trusting_since: Option<Instant>,
}

impl SharedPoll {
    /// The epoch for a check that may lag the catalog, so that a change does not make all proxies run it.
    pub const ANY_EPOCH: u64 = 0;

    /// Allows the first poll to be skipped too, for a check that is too expensive for every start.
    pub fn skipping_first(mut self) -> Self {
        self.trusting_since = Some(Instant::now());
        self
    }

    /// Returns true if the poll that is due can be skipped. `epoch` is that of the current catalog.
    pub async fn can_skip(&mut self, epoch: u64) -> bool {
        let trusted = self
            .interval
            .saturating_mul(TRUSTED_INTERVALS)
            .max(TRUSTED_MIN);
        let is_trusting = self
            .trusting_since
            .is_some_and(|since| since.elapsed() < trusted);
        let Some(oldest) = self.peers.polling_proxy().filter(|_| is_trusting) else {
            return false;
        };
        let request = PollRequest {
            task: self.task,
            interval: self.interval,
            epoch,
        };
        let limit = (self.interval / REPLY_DIVISOR).clamp(REPLY_TIMEOUT_MIN, REPLY_TIMEOUT_MAX);
        let reply = tokio::time::timeout(limit, self.peers.call(oldest, request)).await;
        matches!(reply, Ok(Some(outcome)) if outcome.result == Ok(true))
    }

    /// Records a poll with the catalog of `epoch`. It is clean if it reached every shard and found nothing
    /// that another proxy should act on or report. Otherwise this proxy runs the next one too.
    pub fn record(&mut self, epoch: u64, is_clean: bool) {
        let mut polls = self.peers.clean_polls();
        if is_clean {
            let poll = CleanPoll {
                interval: self.interval,
                epoch,
                ended: Instant::now(),
            };
            polls.insert(self.task, poll);
            self.trusting_since = Some(Instant::now());
        } else {
            polls.remove(&self.task);
            self.trusting_since = None;
        }
    }
}

impl Peers {
    /// Returns the incarnation of the oldest proxy, or `None` if no known proxy is older than this one.
    pub fn polling_proxy(&self) -> Option<u64> {
        let own = self.me().registered().incarnation;
        let proxies = self.cached_proxies();
        let oldest = proxies.iter().map(|proxy| proxy.incarnation).min();
        oldest.filter(|oldest| *oldest < own)
    }

    /// Joins a check that this proxy wants to be run once per `interval`.
    pub fn shared_poll(&self, task: PollTask, interval: Duration) -> SharedPoll {
        SharedPoll {
            peers: self.clone(),
            task,
            interval,
            trusting_since: None,
        }
    }

    /// Replies to another proxy: true if it can skip its poll.
    pub fn has_polled(&self, request: PollRequest) -> bool {
        let polls = self.clean_polls();
        let latest = polls.get(&request.task);
        latest.is_some_and(|poll| poll.covers(request, Instant::now()))
    }

    /// Locks the latest inspection that this proxy has.
    pub fn inspection(&self) -> MutexGuard<'_, SharedInspection> {
        let latest = self.0.inspection.lock();
        latest.unwrap_or_else(PoisonError::into_inner)
    }

    fn clean_polls(&self) -> MutexGuard<'_, BTreeMap<PollTask, CleanPoll>> {
        self.0
            .clean_polls
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stalled_slower_or_outdated_proxy_polls_for_no_other() {
        let poll = CleanPoll {
            interval: Duration::from_secs(2),
            epoch: 7,
            ended: Instant::now(),
        };
        let covers = |age_s, interval_s, epoch| {
            let request = PollRequest {
                task: PollTask::Recovery,
                interval: Duration::from_secs(interval_s),
                epoch,
            };
            poll.covers(request, poll.ended + Duration::from_secs(age_s))
        };
        assert!(covers(2, 2, 7));
        assert!(!covers(3, 2, 7));
        assert!(!covers(0, 1, 7));
        assert!(!covers(0, 2, 8));
    }
}
