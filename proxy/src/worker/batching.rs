//! A worker with many pipelined statements asks Linux not to interrupt other threads for each packet
//! (SCHED_BATCH, sched(7)). Where a core is free that changes nothing. Else the worker finds several
//! packets at each turn, and sends their statements in one write.
//!
//! A worker with few statements would only wait for others' time slices, so it goes back at once.

use std::cell::Cell;

/// The mean of statements in flight is over about so many of them.
const MEAN_OVER: f32 = 32.0;

/// How the worker's thread is scheduled, and the load that decides it.
#[derive(Debug)]
pub(crate) struct Batching {
    /// Mean of statements in flight from which it batches; it goes on down to half of that.
    from: f32,
    in_flight: Cell<u32>,
    mean: Cell<f32>,
    is_on: Cell<bool>,
}

/// A pipelined statement, until it is dropped.
pub(crate) struct InFlight<'b>(&'b Batching);

impl Batching {
    /// For the calling thread. It never batches if `from` is 0, or if an operator has chosen its policy.
    pub(crate) fn new(from: u16) -> Self {
        let may = from > 0 && policy::is_ordinary();
        Self {
            from: if may { from.into() } else { f32::INFINITY },
            in_flight: Cell::new(0),
            mean: Cell::new(0.0),
            is_on: Cell::new(false),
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
            policy::set_batch(wanted);
        }
    }
}

impl Drop for InFlight<'_> {
    fn drop(&mut self) {
        self.0.in_flight.update(|n| n - 1);
    }
}

#[cfg(target_os = "linux")]
#[allow(unsafe_code)]
mod policy {
    pub(super) fn is_ordinary() -> bool {
        // SAFETY: asks about the calling thread; no memory is involved.
        unsafe { libc::sched_getscheduler(0) == libc::SCHED_OTHER }
    }

    /// Needs no privilege. Where a sandbox refuses it, the thread runs as before.
    pub(super) fn set_batch(on: bool) {
        let policy = if on {
            libc::SCHED_BATCH
        } else {
            libc::SCHED_OTHER
        };
        // SAFETY: sched_param is integers alone, for which zeroes are valid; the call only reads it.
        unsafe { libc::sched_setscheduler(0, policy, &std::mem::zeroed()) };
    }
}

#[cfg(not(target_os = "linux"))]
mod policy {
    pub(super) fn is_ordinary() -> bool {
        false
    }

    pub(super) fn set_batch(_on: bool) {}
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[test]
    fn a_thread_batches_under_load_alone() {
        policy::set_batch(false);
        let rush = |b: &Batching| drop(Vec::from_iter((0..64).map(|_| b.begin())));
        rush(&Batching::new(0));
        assert!(policy::is_ordinary());
        let batching = Batching::new(8);
        rush(&batching);
        assert!(!policy::is_ordinary());
        (0..100).for_each(|_| drop(batching.begin()));
        assert!(policy::is_ordinary());
        rush(&batching);
        batching.forget_past_load();
        assert!(policy::is_ordinary());
    }
}
