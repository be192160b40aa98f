//! Recent delays of one kind of call, from which timeouts are derived.

use std::collections::VecDeque;
use std::time::Duration;
use tokio::time::Instant;

/// How long a delay affects timeouts and reports.
pub const LATENCY_WINDOW: Duration = Duration::from_secs(30);
/// Shorter delays are ignored, which also bounds the number of delays in the window.
const DELAY_MIN: Duration = Duration::from_millis(100);
/// A timeout is this multiple of the recurring delay.
const TIMEOUT_FACTOR: u32 = 4;
/// No timeout grows beyond this.
const TIMEOUT_MAX: Duration = Duration::from_secs(8);
/// Retries last for this multiple of the longest delay.
const RETRY_FACTOR: u32 = 10;
/// No time for retries grows beyond this.
const RETRY_TIME_MAX: Duration = Duration::from_secs(20);

/// A summary of recent delays; zero on machines that keep up.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Delays {
    pub(crate) longest: Duration,
    /// The second longest: one freeze or election is not overload.
    pub(crate) recurring: Duration,
}

impl Delays {
    /// The timeout that a call needs.
    pub(crate) fn timeout(self) -> Duration {
        (self.recurring * TIMEOUT_FACTOR).min(TIMEOUT_MAX)
    }

    /// For how long it is worth retrying calls that time out.
    pub(crate) fn retry_time(self) -> Duration {
        (self.longest * RETRY_FACTOR).min(RETRY_TIME_MAX)
    }

    pub(crate) fn combine(self, other: Self) -> Self {
        Self {
            longest: self.longest.max(other.longest),
            recurring: self.recurring.max(other.recurring),
        }
    }
}

struct Sample {
    ended: Instant,
    took: Duration,
}

/// The delays within [`LATENCY_WINDOW`], oldest first.
#[derive(Default)]
pub(crate) struct DelayHistory(VecDeque<Sample>);

impl DelayHistory {
    /// Records a call that got its response. Calls that overlap have met the same stall, and count once.
    pub(crate) fn record(&mut self, began: Instant, ended: Instant) {
        let took = ended.saturating_duration_since(began);
        if took < DELAY_MIN {
            return;
        }
        self.0
            .retain(|sample| sample.ended + LATENCY_WINDOW > ended);
        match self.0.back_mut() {
            Some(last) if began < last.ended => last.took = last.took.max(took),
            _ => self.0.push_back(Sample { ended, took }),
        }
    }

    pub(crate) fn delays(&self, now: Instant) -> Delays {
        let mut delays = Delays::default();
        for sample in self.0.iter().filter(|s| s.ended + LATENCY_WINDOW > now) {
            delays.recurring = delays.recurring.max(sample.took.min(delays.longest));
            delays.longest = delays.longest.max(sample.took);
        }
        delays
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timeouts_follow_recurring_delays_within_bounds() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut history = DelayHistory::default();
        history.record(at(0), at(9));
        history.record(at(2), at(9));
        assert_eq!(history.delays(at(9)).timeout(), Duration::ZERO);
        assert_eq!(history.delays(at(9)).retry_time(), RETRY_TIME_MAX);
        history.record(at(10), at(11));
        assert_eq!(history.delays(at(11)).timeout(), Duration::from_secs(4));
        history.record(at(12), at(20));
        assert_eq!(history.delays(at(20)).timeout(), TIMEOUT_MAX);
        assert_eq!(history.delays(at(50)), Delays::default());
    }
}
