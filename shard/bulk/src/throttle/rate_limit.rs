//! Limits on the passes of a job: concurrent streams, rows per second and working time.

use std::cell::Cell;
use std::time::Duration;

/// Limits how many parts process a chunk at the same time.
#[derive(Default)]
pub(crate) struct StreamLimiter {
    running: Cell<u16>,
}

/// Counts as a running stream until dropped.
pub(crate) struct StreamPermit<'s>(&'s StreamLimiter);

impl StreamLimiter {
    /// Returns a permit; `None` while `max` streams run, unless that is 0.
    pub(crate) fn begin(&self, max: u16) -> Option<StreamPermit<'_>> {
        let running = self.running.get();
        (max == 0 || running < max).then(|| {
            self.running.set(running + 1);
            StreamPermit(self)
        })
    }
}

impl Drop for StreamPermit<'_> {
    fn drop(&mut self) {
        self.0.running.set(self.0.running.get() - 1);
    }
}

/// Returns how long a stream rests after copying `rows` in `took`, given the limits on rows per second (0
/// means unlimited) and on the percentage of time spent working.
pub(crate) fn rest_time(rows: u64, took: Duration, per_second: u64, percent: u8) -> Duration {
    let mut due = took * 100 / u32::from(percent.clamp(1, 100));
    if per_second > 0 {
        due = due.max(Duration::from_secs_f64(rows as f64 / per_second as f64));
    }
    due.saturating_sub(took)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stream_limit_applies_once_it_is_set() {
        let limiter = StreamLimiter::default();
        let first = limiter.begin(0);
        let second = limiter.begin(0);
        assert!(first.is_some() && second.is_some());
        drop(first);
        assert!(limiter.begin(1).is_none());
        drop(second);
        assert!(limiter.begin(1).is_some());
    }

    #[test]
    fn streams_rest_for_the_stricter_limit() {
        let rows = 5_000;
        let took = Duration::from_secs(1);
        let seconds = |per_second, percent| rest_time(rows, took, per_second, percent).as_secs();
        assert_eq!(seconds(0, 100), 0);
        assert_eq!(seconds(1_000, 100), 4);
        assert_eq!(seconds(1_000, 10), 9);
        assert_eq!(seconds(0, 50), 1);
        assert_eq!(seconds(0, 0), 99);
    }
}
