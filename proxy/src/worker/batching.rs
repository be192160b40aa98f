//! A worker with many pipelined statements asks Linux not to interrupt other threads for each packet
//! (SCHED_BATCH, sched(7)). Where a core is free that changes nothing. Else the worker finds several
//! packets at each turn, and sends their statements in one write. If there is a worker for each core, it also
//! stays on its own: two that meet on one core leave another without work.
//!
//! A worker with few statements would only wait for others' time slices, so it goes back at once.

use super::scheduling::{self, Cores};
use std::cell::Cell;

/// The mean of statements in flight is over about so many of them.
const MEAN_OVER: f32 = 32.0;

/// How the worker's thread is scheduled, and the load that decides it.
#[derive(Debug)]
pub(crate) struct Batching {
    /// Mean of statements in flight from which it batches; it goes on down to half of that.
    from: f32,
    /// Which worker this is, of how many.
    place: (usize, usize),
    in_flight: Cell<u32>,
    mean: Cell<f32>,
    is_on: Cell<bool>,
    is_pinned: Cell<bool>,
}

/// A pipelined statement, until it is dropped.
pub(crate) struct InFlight<'b>(&'b Batching);

impl Batching {
    /// For the calling thread. It never batches if `from` is 0, or if an operator has chosen its policy.
    pub(crate) fn new(from: u16, place: (usize, usize)) -> Self {
        let may = from > 0 && scheduling::is_ordinary();
        Self {
            from: if may { from.into() } else { f32::INFINITY },
            place,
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
        self.follow();
        InFlight(self)
    }

    /// From time to time: a load that has stopped says so by no statement.
    pub(crate) fn forget_past_load(&self) {
        self.mean
            .update(|mean| mean.min(self.in_flight.get() as f32));
        self.follow();
    }

    fn follow(&self) {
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
        let (index, workers) = self.place;
        let is_due = wanted && all.0.len() == workers;
        let own = all.0.get(index).filter(|_| is_due);
        let was_pinned = self.is_pinned.replace(own.is_some());
        match own {
            Some(&core) => Cores(vec![core]).run_there(),
            None if was_pinned => all.run_there(),
            None => {}
        }
    }
}

impl Drop for InFlight<'_> {
    fn drop(&mut self) {
        self.0.in_flight.update(|n| n - 1);
    }
}

/// For a thread that a worker has started, and that would share its core.
pub(crate) fn leave_the_workers_core() {
    if let Some(all) = Cores::of_process() {
        all.run_there();
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    fn rush(batching: &Batching) {
        drop(Vec::from_iter((0..64).map(|_| batching.begin())));
    }

    #[test]
    fn a_worker_under_load_keeps_to_its_core_if_each_core_has_one() {
        scheduling::set_batch(false);
        let all = Cores::of_process().unwrap();
        let (cores, now) = (all.0.len(), || Cores::of_this_thread().unwrap());
        let one_too_many = Batching::new(8, (0, cores + 1));
        rush(&one_too_many);
        assert_eq!(now(), all);
        one_too_many.forget_past_load();
        let last = Batching::new(8, (cores - 1, cores));
        rush(&last);
        assert_eq!(now().0, all.0[cores - 1..]);
        let started = std::thread::spawn(move || (leave_the_workers_core(), now()));
        assert_eq!(started.join().unwrap().1, all);
        last.forget_past_load();
        assert_eq!(now(), all);
    }

    #[test]
    fn a_thread_batches_under_load_alone() {
        scheduling::set_batch(false);
        rush(&Batching::new(0, (0, 0)));
        assert!(scheduling::is_ordinary());
        let batching = Batching::new(8, (0, 0));
        rush(&batching);
        assert!(!scheduling::is_ordinary());
        (0..100).for_each(|_| drop(batching.begin()));
        assert!(scheduling::is_ordinary());
        rush(&batching);
        batching.forget_past_load();
        assert!(scheduling::is_ordinary());
    }
}
