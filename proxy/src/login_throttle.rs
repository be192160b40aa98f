//! Limits password guessing for a user from the configuration file. Failures count per client address and
//! expire soon, because these users are for emergencies: a stranger must not be able to lock them out.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// Number of failures after which an address is refused for the rest of [`WINDOW`].
pub(crate) const FAILURES_MAX: u32 = 10;
/// The period in which failures are counted, from the first one.
const WINDOW: Duration = Duration::from_secs(60);
/// Number of addresses that are counted separately. All further ones share one count.
const ADDRESSES_MAX: usize = 1_000;

#[derive(Debug)]
struct Failures {
    since: Instant,
    count: u32,
}

/// The recent failed logins of one user, by client address.
#[derive(Debug, Default)]
pub(crate) struct LoginThrottle(Mutex<HashMap<String, Failures>>);

impl LoginThrottle {
    /// Returns true if logins from `peer`, given as `address:port`, are refused.
    pub(crate) fn is_blocked(&self, peer: &str, now: Instant) -> bool {
        let all = self.current(now);
        all.get(key(&all, peer))
            .is_some_and(|failures| failures.count >= FAILURES_MAX)
    }

    /// Counts a wrong password.
    pub(crate) fn record_failure(&self, peer: &str, now: Instant) {
        let mut all = self.current(now);
        let address = key(&all, peer).to_string();
        all.entry(address)
            .or_insert(Failures {
                since: now,
                count: 0,
            })
            .count += 1;
    }

    /// Takes back a failure whose password has turned out to be correct.
    pub(crate) fn forgive(&self, peer: &str, now: Instant) {
        let mut all = self.current(now);
        let address = key(&all, peer);
        if let Some(failures) = all.get_mut(address) {
            failures.count = failures.count.saturating_sub(1);
        }
    }

    fn current(&self, now: Instant) -> MutexGuard<'_, HashMap<String, Failures>> {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|_, failures| now < failures.since + WINDOW);
        all
    }
}

/// Returns the key under which the failures of `peer` are counted.
fn key<'p>(all: &HashMap<String, Failures>, peer: &'p str) -> &'p str {
    let address = peer.rsplit_once(':').map_or(peer, |(address, _)| address);
    if all.len() < ADDRESSES_MAX || all.contains_key(address) {
        address
    } else {
        ""
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failures_block_one_address_for_one_window() {
        let throttle = LoginThrottle::default();
        let start = Instant::now();
        for port in 0..FAILURES_MAX {
            assert!(!throttle.is_blocked("10.0.0.1:1", start));
            throttle.record_failure(&format!("10.0.0.1:{port}"), start);
        }
        assert!(throttle.is_blocked("10.0.0.1:1", start + WINDOW / 2));
        assert!(!throttle.is_blocked("10.0.0.2:1", start + WINDOW / 2));
        assert!(!throttle.is_blocked("10.0.0.1:1", start + WINDOW));
    }
}
