//! When a switch is attempted, and how long an attempt waits for open transactions: all other statements on
//! the tables wait with it.

use std::time::Duration;
use tokio::time::Instant;

/// Pause before the second attempt, so that those who waited get on; each is twice the one before.
const PAUSE: Duration = Duration::from_secs(2);
const PAUSE_MAX: Duration = Duration::from_secs(60);
/// How long the first attempt waits for transactions.
const FIRST_WAIT: Duration = Duration::from_millis(100);

/// The attempts of one job in one direction.
pub(crate) struct Attempts {
    next: Instant,
    pause: Duration,
    transactions_wait: Duration,
    /// When transactions last made an attempt fail.
    blocked: Option<Instant>,
}

impl Attempts {
    pub(crate) fn new() -> Self {
        Self {
            next: Instant::now(),
            pause: PAUSE,
            transactions_wait: FIRST_WAIT,
            blocked: None,
        }
    }

    pub(crate) fn is_due(&self) -> bool {
        Instant::now() >= self.next
    }

    /// One did not switch, for whatever reason.
    pub(crate) fn put_off(&mut self) {
        self.next = Instant::now() + self.pause;
        self.pause = (self.pause * 2).min(PAUSE_MAX);
    }

    /// Transactions did not end in time. The next attempt waits longer, or an application whose
    /// transactions all take a little more would never let the tables switch.
    pub(crate) fn was_blocked(&mut self, pause_max: Duration) {
        if self.transactions_wait < pause_max / 2 {
            // It was a short one.
            self.pause = PAUSE;
        }
        self.blocked = Some(Instant::now());
        self.transactions_wait = self.transactions_wait.saturating_mul(2);
    }

    /// A transaction of at least this age has made the last attempt fail, and would do so again.
    pub(crate) fn blocker_age(&self) -> Option<Duration> {
        self.blocked.map(|at| at.elapsed())
    }

    /// Half of the time that statements may wait is left for the rest of the switch.
    pub(crate) fn transactions_wait(&self, pause_max: Duration) -> Duration {
        self.transactions_wait.min(pause_max / 2)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_blocked_attempts_wait_longer_and_never_beyond_half_of_the_pause() {
        let mut attempts = Attempts::new();
        let pause_max = Duration::from_secs(1);
        let wait_ms = |a: &Attempts| a.transactions_wait(pause_max).as_millis();
        attempts.put_off();
        assert_eq!((wait_ms(&attempts), attempts.blocker_age()), (100, None));
        for expected_ms in [200, 400, 500] {
            attempts.was_blocked(pause_max);
            assert_eq!(wait_ms(&attempts), expected_ms);
        }
        (0..200).for_each(|_| attempts.was_blocked(pause_max));
        assert_eq!(wait_ms(&attempts), 500);
    }
}
