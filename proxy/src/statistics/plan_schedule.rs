//! Chooses the statements whose plan is sampled, in proportion to their time.

use stats::DigestId;
use std::cell::Cell;
use std::collections::HashMap;
use std::time::{Duration, Instant};

/// A worker offers one statement per this much statement time, and at most one per this much real time.
const STRIDE: Duration = Duration::from_millis(100);
/// A digest is explained once in this time, unless the catalog changes.
const INTERVAL: Duration = Duration::from_secs(30);
const PLANS_PER_INTERVAL_MAX: usize = 60;

/// One worker's choice of candidates, which needs no lock.
#[derive(Debug, Default)]
pub(crate) struct PlanStride {
    used: Cell<Duration>,
    next_at: Cell<Option<Instant>>,
}

impl PlanStride {
    /// Counts a statement's time, and returns true if it is a candidate.
    pub(crate) fn picks(&self, took: Duration, now: Instant) -> bool {
        let used = self.used.take() + took;
        if used < STRIDE {
            self.used.set(used);
            return false;
        }
        let is_due = self.next_at.get() <= Some(now);
        if is_due {
            self.next_at.set(Some(now + STRIDE));
        }
        is_due
    }
}

/// When the proxy has recently explained each digest, by catalog epoch.
#[derive(Debug, Default)]
pub(crate) struct PlanSchedule(HashMap<(DigestId, u64), Instant>);

impl PlanSchedule {
    /// Returns true, and notes the sample, if the digest is due and `admit` agrees.
    pub(crate) fn claim(&mut self, id: DigestId, epoch: u64, admit: impl Fn() -> bool) -> bool {
        self.0.retain(|_, at| at.elapsed() < INTERVAL);
        let is_due = self.0.len() < PLANS_PER_INTERVAL_MAX && !self.0.contains_key(&(id, epoch));
        is_due && admit() && self.0.insert((id, epoch), Instant::now()).is_none()
    }
}
