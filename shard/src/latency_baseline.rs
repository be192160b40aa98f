//! A baseline for statement latency on this machine under its current load.

use std::cell::Cell;

/// Rate at which the baseline drifts upward with each new sample.
const FADE: f64 = 1.0 / 200.0;

/// The recent latency of the fastest kind of statement. A stalled machine slows down all statements, so they
/// are compared with this baseline instead of a fixed threshold.
#[derive(Debug, Default)]
pub struct LatencyBaseline {
    fastest_us: Cell<Option<f64>>,
}

impl LatencyBaseline {
    /// Records the current latency of one kind of statement.
    pub fn note(&self, took_us: f64) {
        let faded = self.fastest_us.get().map(|f| f * (1.0 + FADE) + FADE);
        self.fastest_us
            .set(Some(faded.map_or(took_us, |f| f.min(took_us))));
    }

    /// Returns the baseline in microseconds, or `None` before the first sample.
    pub fn fastest_us(&self) -> Option<f64> {
        self.fastest_us.get()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn baseline_follows_fastest_statement() {
        let pace = LatencyBaseline::default();
        for _ in 0..100 {
            pace.note(20_000.0);
            pace.note(50.0);
        }
        assert!(pace.fastest_us().is_some_and(|f| f < 51.0));
        // The fast statement stops running, or the machine slows down.
        (0..10_000).for_each(|_| pace.note(20_000.0));
        assert!(pace.fastest_us().is_some_and(|f| f > 15_000.0));
    }
}
