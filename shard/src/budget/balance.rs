//! The arithmetic of one server's budget, without a clock or I/O.

use crate::latency_baseline::LatencyBaseline;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// All proxies together may use one part in this many of the time of one server thread.
const SHARE_ONE_IN: u32 = 100;
/// The share of this much time may be spent at once.
const BURST: Duration = Duration::from_secs(2);
/// Debt beyond the share of this much time is forgiven, so that a stall has no lasting effect.
const DEBT_MAX: Duration = Duration::from_secs(10);
/// Without budget, the cluster still runs each kind of optional work once in this time.
const FLOOR_INTERVAL: Duration = Duration::from_secs(2);

/// Background work that may be skipped. Each kind has its own floor, so that none starves another.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum OptionalWork {
    /// A sample of a running statement, with its plan and lock waits.
    Sample,
    /// A sample of what the active sessions wait for.
    Activity,
    /// An EXPLAIN of a statement whose digest takes much time.
    Plan,
    /// A read of the latest deadlock that the server has resolved.
    DeadlockHistory,
}

/// One proxy's part of a server's budget.
pub(super) struct Balance {
    round_trip: LatencyBaseline,
    /// When the share will have paid for all work so far.
    paid_at: Instant,
    /// When each kind may next run without budget.
    floor_at: BTreeMap<OptionalWork, Instant>,
}

impl Balance {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            round_trip: LatencyBaseline::default(),
            paid_at: now,
            floor_at: BTreeMap::new(),
        }
    }

    /// Returns the server's part of a response time. The fastest recent response counts as the network's.
    pub(super) fn cost_of(&self, elapsed: Duration, round_trips: u32) -> Duration {
        if round_trips == 1 {
            self.round_trip.note(elapsed.as_micros() as f64);
        }
        let fastest = self.round_trip.fastest_us();
        let network = fastest.map_or(elapsed, |us| Duration::from_micros(us as u64) * round_trips);
        elapsed.saturating_sub(network)
    }

    pub(super) fn charge(&mut self, cost: Duration, proxies: u32, now: Instant) {
        let paid_at = self.paid_at.max(now) + cost.min(DEBT_MAX) * SHARE_ONE_IN * proxies;
        self.paid_at = paid_at.min(now + DEBT_MAX * proxies);
    }

    pub(super) fn allows(&self, work: OptionalWork, now: Instant) -> bool {
        self.paid_at < now + BURST || self.floor_at.get(&work).is_none_or(|at| *at <= now)
    }

    pub(super) fn start(&mut self, work: OptionalWork, proxies: u32, now: Instant) {
        self.floor_at.insert(work, now + FLOOR_INTERVAL * proxies);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    /// Counts the samples of 2 ms that one proxy takes in 100 s, beside `essential` work per second.
    fn samples(essential: Duration, proxies: u32) -> u32 {
        let mut now = Instant::now();
        let mut balance = Balance::new(now);
        let mut count = 0;
        for _ in 0..2_000 {
            balance.charge(essential / 20, proxies, now);
            if balance.allows(OptionalWork::Sample, now) {
                balance.start(OptionalWork::Sample, proxies, now);
                balance.charge(2 * MS, proxies, now);
                count += 1;
            }
            now += 50 * MS;
        }
        count
    }

    #[test]
    fn optional_work_gets_what_essential_work_and_other_proxies_leave() {
        assert!((500..=511).contains(&samples(Duration::ZERO, 1)));
        assert!((200..=211).contains(&samples(6 * MS, 1)));
        assert!((100..=103).contains(&samples(Duration::ZERO, 5)));
    }

    #[test]
    fn a_saturated_server_is_still_sampled() {
        assert_eq!(samples(900 * MS, 1), 50);
        assert_eq!(samples(900 * MS, 5), 10);
    }

    #[test]
    fn a_stall_is_forgiven_and_starves_no_other_kind() {
        let now = Instant::now();
        let mut balance = Balance::new(now);
        balance.start(OptionalWork::Sample, 1, now);
        balance.charge(60_000 * MS, 1, now);
        assert!(!balance.allows(OptionalWork::Sample, now));
        assert!(balance.allows(OptionalWork::DeadlockHistory, now));
        balance.start(OptionalWork::Sample, 1, now + DEBT_MAX);
        assert!(balance.allows(OptionalWork::Sample, now + DEBT_MAX));
    }

    #[test]
    fn the_network_is_not_charged() {
        let balance = Balance::new(Instant::now());
        assert_eq!(balance.cost_of(20 * MS, 1), Duration::ZERO);
        assert_eq!(balance.cost_of(83 * MS, 4), 3 * MS);
    }
}
