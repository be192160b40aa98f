//! Schedules cutover attempts and decides how long each waits for open transactions, during which all other
//! statements on the tables are buffered.

use std::time::Duration;
use supervisor::Backoff;
use tokio::time::Instant;

/// Pause before the second attempt, so that buffered statements can finish; it doubles with each attempt.
const PAUSE: Duration = Duration::from_secs(2);
const PAUSE_MAX: Duration = Duration::from_secs(60);
/// How long the first attempt waits for transactions.
const FIRST_WAIT: Duration = Duration::from_millis(100);

/// The backoff state of one job's cutover attempts in one direction.
pub(crate) struct AttemptSchedule {
    next: Instant,
    backoff: Backoff,
    transactions_wait: Duration,
    /// When an attempt last failed because of open transactions.
    blocked: Option<Instant>,
    /// The job's limit when it was last seen.
    pause_ms_max: u32,
}

impl AttemptSchedule {
    pub(crate) fn new() -> Self {
        Self {
            next: Instant::now(),
            backoff: Backoff::doubling(PAUSE, PAUSE_MAX),
            transactions_wait: FIRST_WAIT,
            blocked: None,
            pause_ms_max: 0,
        }
    }

    /// Ends the backoff if the job's limit was raised, since the next attempt may then succeed.
    pub(crate) fn follow_limit(&mut self, pause_ms_max: u32) {
        if pause_ms_max > self.pause_ms_max {
            self.next = Instant::now();
            self.backoff.reset();
        }
        self.pause_ms_max = pause_ms_max;
    }

    pub(crate) fn is_due(&self) -> bool {
        Instant::now() >= self.next
    }

    /// Postpones the next attempt after a failure of any kind.
    pub(crate) fn back_off(&mut self) {
        self.next = Instant::now() + self.backoff.next_pause();
    }

    /// Records that transactions did not end in time. The next attempt waits longer; otherwise an application
    /// whose transactions all take slightly longer would block the cutover forever.
    pub(crate) fn record_blocked(&mut self, pause_max: Duration) {
        if self.transactions_wait < pause_max / 2 {
            // The attempt was short, so reset the backoff.
            self.backoff.reset();
        }
        self.blocked = Some(Instant::now());
        self.transactions_wait = self.transactions_wait.saturating_mul(2);
    }

    /// Returns the minimum age of a transaction that blocked the last attempt and would block the next.
    pub(crate) fn blocker_age(&self) -> Option<Duration> {
        self.blocked.map(|at| at.elapsed())
    }

    /// Returns how long to wait for transactions, leaving half of `pause_max` for the rest of the cutover.
    pub(crate) fn transactions_wait(&self, pause_max: Duration) -> Duration {
        self.transactions_wait.min(pause_max / 2)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_blocked_attempts_wait_longer_up_to_half_the_pause() {
        let mut attempts = AttemptSchedule::new();
        let pause_max = Duration::from_secs(1);
        let wait_ms = |a: &AttemptSchedule| a.transactions_wait(pause_max).as_millis();
        attempts.back_off();
        assert_eq!((wait_ms(&attempts), attempts.blocker_age()), (100, None));
        for expected_ms in [200, 400, 500] {
            attempts.record_blocked(pause_max);
            assert_eq!(wait_ms(&attempts), expected_ms);
        }
        (0..200).for_each(|_| attempts.record_blocked(pause_max));
        assert_eq!(wait_ms(&attempts), 500);
    }
}
