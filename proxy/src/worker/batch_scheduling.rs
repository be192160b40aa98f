//! Switches a worker with many pipelined statements to SCHED_BATCH (sched(7)), so that it does not preempt
//! other threads for each packet. With a free core this changes nothing. Otherwise the worker finds several
//! packets each time it runs, and sends their statements in one write. If there is one worker per core, it is
//! also pinned to its core: two workers on one core would leave another core idle.
//!
//! A worker with few statements would only wait for other threads' time slices, so it switches back promptly.

use super::scheduling::{self, Cores};
use std::cell::Cell;

/// The mean number of statements in flight from which batching pays off.
const FROM_STATEMENTS: f32 = 6.0;
/// The moving average of statements in flight covers about this many statements.
const MEAN_OVER: f32 = 32.0;

/// The scheduling state of a worker's thread, and the load that determines it.
#[derive(Debug)]
pub(crate) struct Batching {
    /// Batching starts at this mean number of statements in flight, and stops below half of it.
    from: f32,
    worker_index: usize,
    workers: usize,
    in_flight: Cell<u32>,
    mean: Cell<f32>,
    is_on: Cell<bool>,
    is_pinned: Cell<bool>,
}

/// Counts a pipelined statement as in flight until dropped.
pub(crate) struct InFlight<'b>(&'b Batching);

impl Batching {
    /// Creates the state for the calling thread. Batching is disabled if an operator has set its policy.
    pub(crate) fn new(worker_index: usize, workers: usize) -> Self {
        let may = scheduling::is_ordinary();
        Self {
            from: if may { FROM_STATEMENTS } else { f32::INFINITY },
            worker_index,
            workers,
            in_flight: Cell::new(0),
            mean: Cell::new(0.0),
            is_on: Cell::new(false),
            is_pinned: Cell::new(false),
        }
    }

    pub(crate) fn begin(&self) -> InFlight<'_> {
        self.in_flight.update(|n| n + 1);
        let now = self.in_flight.get() as f32;
        self.mean.update(|mean| mean + (now - mean) / MEAN_OVER);
        self.apply_policy();
        InFlight(self)
    }

    /// Lowers the mean to the current load. Called periodically, because an idle worker has no statements to
    /// update it.
    pub(crate) fn decay_load(&self) {
        self.mean
            .update(|mean| mean.min(self.in_flight.get() as f32));
        self.apply_policy();
    }

    fn apply_policy(&self) {
        let from = if self.is_on.get() {
            self.from / 2.0
        } else {
            self.from
        };
        let wanted = self.mean.get() >= from;
        if self.is_on.replace(wanted) != wanted {
            scheduling::set_batch(wanted);
            self.pin(wanted);
        }
    }

    fn pin(&self, wanted: bool) {
        let Some(all) = Cores::of_process() else {
            return;
        };
        let is_due = wanted && all.0.len() == self.workers;
        let own = all.0.get(self.worker_index).filter(|_| is_due);
        let was_pinned = self.is_pinned.replace(own.is_some());
        match own {
            Some(&core) => Cores(vec![core]).set_affinity(),
            None if was_pinned => all.set_affinity(),
            None => {}
        }
    }
}

impl Drop for InFlight<'_> {
    fn drop(&mut self) {
        self.0.in_flight.update(|n| n - 1);
    }
}

/// Resets the CPU affinity of a thread spawned by a worker, which would otherwise inherit its core.
pub(crate) fn reset_affinity() {
    if let Some(all) = Cores::of_process() {
        all.set_affinity();
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    fn rush(batching: &Batching) {
        drop(Vec::from_iter((0..64).map(|_| batching.begin())));
    }

    #[test]
    fn a_worker_under_load_is_pinned_if_each_core_has_one() {
        scheduling::set_batch(false);
        let all = Cores::of_process().unwrap();
        let cores = all.0.len();
        let now = || Cores::of_this_thread().unwrap();
        let one_too_many = Batching::new(0, cores + 1);
        rush(&one_too_many);
        assert_eq!(now(), all);
        one_too_many.decay_load();
        let last = Batching::new(cores - 1, cores);
        rush(&last);
        assert_eq!(now().0, all.0[cores - 1..]);
        let started = std::thread::spawn(move || (reset_affinity(), now()));
        assert_eq!(started.join().unwrap().1, all);
        last.decay_load();
        assert_eq!(now(), all);
    }

    #[test]
    fn a_thread_batches_only_under_load() {
        scheduling::set_batch(false);
        assert!(scheduling::is_ordinary());
        let batching = Batching::new(0, 0);
        rush(&batching);
        assert!(!scheduling::is_ordinary());
        (0..100).for_each(|_| drop(batching.begin()));
        assert!(scheduling::is_ordinary());
        rush(&batching);
        batching.decay_load();
        assert!(scheduling::is_ordinary());
    }
}
