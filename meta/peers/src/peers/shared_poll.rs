//! Lets the oldest proxy poll the shards for all. It holds no lease: another proxy skips a poll only if the
//! oldest confirms a recent one that found nothing. After any failure, each proxy polls for itself.

use super::Peers;
use crate::call::{PollRequest, PollTask};
use std::collections::BTreeMap;
use std::sync::{MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// The longest time for which a frozen proxy delays another's poll.
const REPLY_TIMEOUT: Duration = Duration::from_millis(250);
/// Maximum number of polls that a proxy skips in a row.
const SKIPS_MAX: u32 = 100;

/// A poll that reached every shard and found nothing that concerns other proxies.
pub(super) struct CleanPoll {
    interval: Duration,
    epoch: u64,
    ended: Instant,
}

impl CleanPoll {
    fn covers(&self, request: PollRequest, now: Instant) -> bool {
        // The next poll gets half an interval to finish.
        now.duration_since(self.ended) < self.interval * 3 / 2
            && self.interval <= request.interval
            && self.epoch >= request.epoch
    }
}

/// One proxy's part in a periodic check that several proxies may safely run at once.
pub struct SharedPoll {
    peers: Peers,
    task: PollTask,
    interval: Duration,
    skips_left: u32,
}

impl SharedPoll {
    /// Returns true if the poll that is due can be skipped. `epoch` is that of the current catalog.
    pub async fn can_skip(&mut self, epoch: u64) -> bool {
        let own = self.peers.me().registered().incarnation;
        let proxies = self.peers.cached_proxies();
        let oldest = proxies.iter().map(|proxy| proxy.incarnation).min();
        let Some(oldest) = oldest.filter(|oldest| *oldest < own && self.skips_left > 0) else {
            return false;
        };
        self.skips_left -= 1;
        let request = PollRequest {
            task: self.task,
            interval: self.interval,
            epoch,
        };
        let reply = tokio::time::timeout(REPLY_TIMEOUT, self.peers.call(oldest, request)).await;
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
            self.skips_left = SKIPS_MAX;
        } else {
            polls.remove(&self.task);
            self.skips_left = 0;
        }
    }
}

impl Peers {
    /// Joins a check that this proxy wants to be run once per `interval`.
    pub fn shared_poll(&self, task: PollTask, interval: Duration) -> SharedPoll {
        SharedPoll {
            peers: self.clone(),
            task,
            interval,
            skips_left: 0,
        }
    }

    /// Replies to another proxy: true if it can skip its poll.
    pub fn has_polled(&self, request: PollRequest) -> bool {
        let polls = self.clean_polls();
        let latest = polls.get(&request.task);
        latest.is_some_and(|poll| poll.covers(request, Instant::now()))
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
