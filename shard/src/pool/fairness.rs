//! Fair queueing when there are more busy accounts than connections. If every statement took the first free
//! connection, it would take that of the account needed next, and every statement would log in again. So an
//! account that has just lost its connection is deferred briefly while the others keep theirs.

use crate::conn::ConnClass;
use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// An account is busy if it requests a connection within this time of returning one.
const BUSY: Duration = Duration::from_millis(20);
/// Maximum duration of a deferral.
const DEFERRAL_MAX: Duration = Duration::from_millis(50);
/// Leases after which the first deferred waiter is served; this amortizes the cost of its login.
const LEASES_PER_DEFERRAL: u32 = 64;
/// Maximum number of lost connections that are remembered.
const LOST_MAX: usize = 256;

pub(super) struct Fairness {
    /// Classes whose connections were evicted, each with the time when the connection became idle.
    lost: VecDeque<(ConnClass, Instant)>,
    /// Leases that must end before the next deferral does.
    leases_left: u32,
    deferral_max: Duration,
}

impl Fairness {
    /// Creates the state for a pool whose statements may `wait` this long in total.
    pub(super) fn new(wait: Duration) -> Self {
        Self {
            lost: VecDeque::new(),
            leases_left: 0,
            deferral_max: DEFERRAL_MAX.min(wait / 4),
        }
    }

    pub(super) fn lease_ended(&mut self) {
        self.leases_left = self.leases_left.saturating_sub(1);
    }

    /// Records that an idle connection of `class` was evicted for another account.
    pub(super) fn note_lost(&mut self, class: ConnClass, idle_since: Instant, now: Instant) {
        self.lost.retain(|(_, since)| !is_unused(*since, now));
        if self.lost.len() >= LOST_MAX {
            self.lost.pop_front();
        }
        self.lost.push_back((class, idle_since));
    }

    /// Returns true if `class` lost a connection that it had returned only a moment ago.
    pub(super) fn is_busy(&self, class: ConnClass, now: Instant) -> bool {
        let mut lost = self.lost.iter();
        lost.any(|(c, since)| *c == class && !is_unused(*since, now))
    }

    /// Ends a deferral that began at `since`, if it is due, and returns true in that case.
    pub(super) fn end_deferral(&mut self, since: Instant, now: Instant) -> bool {
        let is_over = self.leases_left == 0 || now.duration_since(since) >= self.deferral_max;
        if is_over {
            self.leases_left = LEASES_PER_DEFERRAL;
        }
        is_over
    }
}

/// Returns true if a connection has been idle too long to belong to a busy account.
pub(super) fn is_unused(idle_since: Instant, now: Instant) -> bool {
    now.duration_since(idle_since) >= BUSY
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn account_is_busy_only_right_after_losing_a_connection() {
        let mut fairness = Fairness::new(Duration::from_secs(1));
        let now = Instant::now();
        let class = ConnClass::default();
        let other = ConnClass {
            found_rows: true,
            ..class
        };
        fairness.note_lost(class, now, now);
        assert!(fairness.is_busy(class, now + BUSY / 2));
        assert!(!fairness.is_busy(class, now + BUSY) && !fairness.is_busy(other, now));
    }

    #[test]
    fn deferral_ends_by_lease_count_or_time() {
        let mut fairness = Fairness::new(Duration::from_secs(1));
        let now = Instant::now();
        assert!(
            fairness.end_deferral(now, now),
            "the first login is not deferred"
        );
        (1..LEASES_PER_DEFERRAL).for_each(|_| fairness.lease_ended());
        assert!(!fairness.end_deferral(now, now));
        fairness.lease_ended();
        assert!(fairness.end_deferral(now, now));
        assert!(!fairness.end_deferral(now, now + DEFERRAL_MAX / 2));
        assert!(fairness.end_deferral(now, now + DEFERRAL_MAX));
    }
}
