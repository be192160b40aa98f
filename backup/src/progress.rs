//! The progress and the rate limit of a long operation.

use catalog::replication::CopyProgress;
use std::cell::{Cell, RefCell};
use std::time::Duration;
use tokio::time::Instant;

/// Counts the bytes of one operation, whose parts run on one thread.
#[derive(Debug)]
pub struct TransferProgress {
    state: RefCell<CopyProgress>,
    warnings: RefCell<Vec<String>>,
    bytes_per_second: u64,
    /// When the bytes counted so far are paid for.
    due: Cell<Instant>,
}

impl TransferProgress {
    /// Starts counting. `bytes_per_second` is the rate limit; 0 for none.
    pub fn new(bytes_per_second: u64) -> Self {
        Self {
            state: RefCell::default(),
            warnings: RefCell::default(),
            bytes_per_second,
            due: Cell::new(Instant::now()),
        }
    }

    /// Returns the current stage and byte counts.
    pub fn get(&self) -> CopyProgress {
        self.state.borrow().clone()
    }

    /// Returns the warnings since the last call, which the user should see at once.
    pub fn take_warnings(&self) -> Vec<String> {
        self.warnings.take()
    }

    pub(crate) fn warn(&self, warning: String) {
        self.warnings.borrow_mut().push(warning);
    }

    /// Begins a stage, with no bytes counted or expected.
    pub(crate) fn begin(&self, stage: impl Into<String>) {
        self.state.replace(CopyProgress {
            stage: stage.into(),
            ..CopyProgress::default()
        });
    }

    /// Adds to the bytes that the stage is expected to transfer.
    pub(crate) fn expect_bytes(&self, bytes: u64) {
        self.state.borrow_mut().total_bytes += bytes;
    }

    /// Forgets the bytes of a part that has failed.
    pub(crate) fn take_back(&self, done_bytes: u64, expected_bytes: u64) {
        let mut state = self.state.borrow_mut();
        state.done_bytes = state.done_bytes.saturating_sub(done_bytes);
        state.total_bytes = state.total_bytes.saturating_sub(expected_bytes);
    }

    /// Counts transferred bytes, and waits as long as the rate limit requires.
    pub(crate) async fn advance(&self, bytes: u64) {
        {
            let mut state = self.state.borrow_mut();
            state.done_bytes += bytes;
            if state.total_bytes > 0 {
                state.total_bytes = state.total_bytes.max(state.done_bytes);
            }
        }
        if self.bytes_per_second > 0 {
            let cost = Duration::from_secs_f64(bytes as f64 / self.bytes_per_second as f64);
            self.due.set((self.due.get() + cost).max(Instant::now()));
            tokio::time::sleep_until(self.due.get()).await;
        }
    }
}
