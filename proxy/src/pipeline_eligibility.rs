//! Decides which statements may be pipelined: only fast ones with small results, so that they do not delay
//! the statements queued after them. A read by a complete unique key always qualifies. Other statements are
//! judged by their past executions, and a slow one is excluded for a while.
//!
//! Slowness is relative, because a busy machine slows everything down: a statement is compared with the
//! fastest statement on the same server at the same time.

use std::cell::Cell;

/// Executions on a dedicated connection that are required before a statement may be pipelined.
const TRIAL_RUNS: u32 = 3;
/// Statements with larger results are not pipelined.
const SMALL_BYTES: usize = 16 * 1024;
/// A statement is not slow unless it exceeds the fastest one by this much.
const TOLERANCE_US: f64 = 5_000.0;
/// A statement is not slow unless it takes this many times as long as the fastest one.
const TOLERANCE_RATIO: f64 = 8.0;
/// Cap on a single sample, so that one long stall of the machine does not dominate the mean.
const STALL_US: f64 = 50_000.0;
/// Weight of one execution in a statement's moving average.
const WEIGHT: f64 = 1.0 / 16.0;
/// Number of executions for which a slow statement is excluded from pipelines.
const COOL_DOWN_RUNS: u32 = 1_000;

/// Returns true if a latency of `us` is slow compared with `fastest_us`.
fn is_slow(us: f64, fastest_us: f64) -> bool {
    us > fastest_us + TOLERANCE_US && us > fastest_us * TOLERANCE_RATIO
}

/// The execution history that decides whether a statement may be pipelined.
#[derive(Debug)]
pub(crate) struct Eligibility {
    /// The statement reads one row by a complete unique key.
    unique: bool,
    runs: Cell<u32>,
    best_us: Cell<f64>,
    mean_us: Cell<Option<f64>>,
    largest: Cell<usize>,
    cool_down: Cell<u32>,
}

impl Eligibility {
    /// Creates the history of a statement that has not run yet.
    pub(crate) fn new(unique: bool) -> Self {
        Self {
            unique,
            runs: Cell::new(0),
            best_us: Cell::new(f64::MAX),
            mean_us: Cell::new(None),
            largest: Cell::new(0),
            cool_down: Cell::new(0),
        }
    }

    /// Returns true if the next execution may be pipelined. `fastest_us` is the latency of the fastest
    /// statement on a dedicated connection, or 0 if unknown. Each call counts toward the end of a cool-down.
    pub(crate) fn may_pipeline(&self, fastest_us: f64) -> bool {
        let cool_down = self.cool_down.get();
        if cool_down > 0 {
            self.cool_down.set(cool_down - 1);
            return false;
        }
        if self.largest.get() > SMALL_BYTES {
            return false;
        }
        let tried = self.runs.get() >= TRIAL_RUNS;
        self.unique || tried && !is_slow(self.best_us.get(), fastest_us)
    }

    /// Records an execution on a dedicated connection.
    pub(crate) fn record_dedicated_run(&self, micros: u64, bytes: usize, warnings: u16) {
        self.runs.set(self.runs.get().saturating_add(1));
        self.best_us.set(self.best_us.get().min(micros as f64));
        self.record_result(bytes, warnings);
    }

    /// Records an execution in a pipeline whose fastest statement takes `fastest_us`. Returns the statement's
    /// mean latency.
    pub(crate) fn record_pipelined_run(
        &self,
        service_us: u64,
        bytes: usize,
        warnings: u16,
        fastest_us: f64,
    ) -> f64 {
        let took = (service_us as f64).min(STALL_US);
        // Seed the mean with the pipeline's baseline, so that the first sample weighs no more than others.
        let usual = if fastest_us > 0.0 { fastest_us } else { took };
        let mean = self.mean_us.get().unwrap_or(took.min(usual));
        let mean = mean + (took - mean) * WEIGHT;
        self.mean_us.set(Some(mean));
        if !self.unique && is_slow(mean, fastest_us) {
            self.start_cool_down();
        }
        self.record_result(bytes, warnings);
        mean
    }

    /// Records that the statement stalled a pipeline until the others were rerouted; it is probably blocked.
    pub(crate) fn stalled(&self) {
        self.start_cool_down();
    }

    fn start_cool_down(&self) {
        self.mean_us.set(None);
        // Never shorten an existing cool-down.
        self.cool_down.set(self.cool_down.get().max(COOL_DOWN_RUNS));
    }

    fn record_result(&self, bytes: usize, warnings: u16) {
        self.largest.set(self.largest.get().max(bytes));
        // Warnings must be fetched from the connection that raised them, which a pipeline cannot do.
        if warnings > 0 {
            self.cool_down.set(u32::MAX);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Latency of a fast statement on an idle machine.
    const FAST: f64 = 50.0;

    fn tried() -> Eligibility {
        let e = Eligibility::new(false);
        for _ in 0..TRIAL_RUNS {
            assert!(!e.may_pipeline(FAST));
            e.record_dedicated_run(100, 100, 0);
        }
        assert!(e.may_pipeline(FAST));
        e
    }

    /// Counts executions until the statement is excluded, given its latencies and that of the fastest
    /// statement.
    fn runs_until_excluded(took: impl Fn(u32) -> u64, fastest: f64) -> Option<u32> {
        let e = tried();
        (1..10_000).find(|n| {
            e.record_pipelined_run(took(*n), 100, 0, fastest);
            !e.may_pipeline(fastest)
        })
    }

    #[test]
    fn a_slow_statement_is_excluded_quickly() {
        assert!(runs_until_excluded(|_| 20_000, FAST).is_some_and(|n| n <= 6));
        let one_in_four = |n| if n % 4 == 0 { 40_000 } else { 50 };
        assert!(runs_until_excluded(one_in_four, FAST).is_some_and(|n| n < 100));
    }

    #[test]
    fn a_busy_machine_excludes_no_statement() {
        // Everything is a hundred times slower, and stalls hit statements at random.
        assert_eq!(runs_until_excluded(|_| 5_000, 4_000.0), None);
        let stalls = |n| if n % 8 == 0 { 80_000 } else { 50 };
        assert_eq!(runs_until_excluded(stalls, 6_000.0), None);
        // One long stall on an otherwise idle machine.
        let once = |n| if n == 100 { 3_000_000 } else { 50 };
        assert_eq!(runs_until_excluded(once, FAST), None);
    }

    #[test]
    fn a_trial_is_passed_on_a_busy_machine_too() {
        let e = Eligibility::new(false);
        (0..TRIAL_RUNS).for_each(|_| e.record_dedicated_run(30_000, 100, 0));
        assert!(!e.may_pipeline(FAST), "slow where others are fast");
        assert!(e.may_pipeline(10_000.0), "as fast as anything here");
    }

    #[test]
    fn a_cool_down_ends() {
        let e = tried();
        while e.may_pipeline(FAST) {
            e.record_pipelined_run(20_000, 100, 0, FAST);
        }
        let away = (0..2 * COOL_DOWN_RUNS).position(|_| e.may_pipeline(FAST));
        assert_eq!(away, Some(COOL_DOWN_RUNS as usize - 1));
    }

    #[test]
    fn a_unique_read_needs_no_trial_and_has_no_cool_down() {
        let e = Eligibility::new(true);
        for _ in 0..1_000 {
            assert!(e.may_pipeline(FAST));
            e.record_pipelined_run(40_000, 100, 0, FAST);
        }
        // The exception: another session has locked the table.
        e.stalled();
        assert!(!e.may_pipeline(FAST));
    }

    #[test]
    fn large_results_and_warnings_are_never_pipelined() {
        for e in [tried(), Eligibility::new(true)] {
            e.record_pipelined_run(100, SMALL_BYTES + 1, 0, FAST);
            assert!(!e.may_pipeline(FAST));
        }
        for e in [tried(), Eligibility::new(true)] {
            e.record_pipelined_run(100, 100, 1, FAST);
            assert!(!e.may_pipeline(FAST));
        }
    }
}
