//! A process-wide memory budget for client input: long statements, long data and decompressed packets of all
//! sessions.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// Buffers up to this size are not counted; the session limit bounds their total.
pub(crate) const UNCOUNTED_BYTES: usize = 64 * 1024;

/// The memory budget of the process.
#[derive(Debug)]
pub(crate) struct BufferBudget {
    used: AtomicUsize,
    max: usize,
}

impl BufferBudget {
    /// Creates a budget of `max` bytes.
    pub(crate) fn new(max: usize) -> Arc<Self> {
        Arc::new(Self {
            used: AtomicUsize::new(0),
            max,
        })
    }

    /// Returns the bytes currently reserved.
    pub(crate) fn used(&self) -> usize {
        self.used.load(Ordering::Relaxed)
    }

    /// Returns the limit in bytes.
    pub(crate) fn max(&self) -> usize {
        self.max
    }

    /// Reserves `more` bytes if at least as many remain free afterwards, so that the largest buffer is
    /// refused first and small ones still fit.
    fn take(&self, more: usize) -> bool {
        let take = |used: usize| {
            let left = self.max.saturating_sub(used);
            (more <= left / 2).then_some(used + more)
        };
        self.used
            .fetch_update(Ordering::Relaxed, Ordering::Relaxed, take)
            .is_ok()
    }
}

/// One session's reservation in the budget.
#[derive(Debug)]
pub(crate) struct BufferShare {
    budget: Arc<BufferBudget>,
    held: usize,
}

impl BufferShare {
    /// Creates an empty reservation.
    pub(crate) fn of(budget: Arc<BufferBudget>) -> Self {
        Self { budget, held: 0 }
    }

    pub(crate) fn budget(&self) -> &BufferBudget {
        &self.budget
    }

    /// Reserves room for a buffer of `bytes` before it grows. Returns false if the budget is exhausted.
    pub(crate) fn grow_to(&mut self, bytes: usize) -> bool {
        if bytes <= UNCOUNTED_BYTES.max(self.held) {
            return true;
        }
        // Buffers double in size, so that they are not copied on every read.
        let wanted = bytes.max(self.held * 2);
        let taken = [wanted, bytes]
            .into_iter()
            .find(|n| self.budget.take(n - self.held));
        self.held = taken.unwrap_or(self.held);
        taken.is_some()
    }

    /// Releases the whole reservation.
    pub(crate) fn release(&mut self) {
        self.shrink_to(0);
    }

    /// Reduces the reservation to at most `bytes`.
    pub(crate) fn shrink_to(&mut self, bytes: usize) {
        let spare = self.held.saturating_sub(bytes);
        if spare > 0 {
            self.held = bytes;
            self.budget.used.fetch_sub(spare, Ordering::Relaxed);
        }
    }
}

impl Drop for BufferShare {
    fn drop(&mut self) {
        self.release();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_largest_buffer_is_refused_first_and_all_memory_is_released() {
        let budget = BufferBudget::new(10 << 20);
        let share = || BufferShare::of(budget.clone());
        let mut large = share();
        let mut larger = share();
        let mut small = share();
        assert!(large.grow_to(UNCOUNTED_BYTES) && budget.used() == 0);
        assert!(large.grow_to(4 << 20) && !larger.grow_to(6 << 20));
        assert!(larger.grow_to(2 << 20) && small.grow_to(1 << 20));
        assert!(
            !large.grow_to(9 << 20),
            "a refused buffer keeps its reservation"
        );
        assert!(budget.used() <= 10 << 20 && budget.used() >= 7 << 20);
        large.release();
        drop((larger, small));
        assert_eq!(budget.used(), 0);
    }
}
