//! Which statements are traced: those whose application says so in a comment, and one in so many others.

use stats::trace::{HexBytes, TraceContext, TracedStatement};
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::sync::mpsc::Sender;

/// Where traced statements go, and how many there are.
#[derive(Debug)]
pub struct Traces {
    /// Takes them, and never makes anybody wait.
    pub sender: Sender<TracedStatement>,
    /// One in so many statements is traced although nobody asks; 0 for none.
    pub one_in: u64,
    seen: AtomicU64,
}

impl Traces {
    /// Sends to `sender`.
    pub fn new(sender: Sender<TracedStatement>, one_in: u64) -> Self {
        Self {
            sender,
            one_in,
            seen: AtomicU64::new(0),
        }
    }

    /// The trace that a statement is a part of, if it is traced: its own, or its connection's.
    pub(crate) fn context(
        &self,
        statement: &[u8],
        of_connection: Option<TraceContext>,
    ) -> Option<TraceContext> {
        if let Some(context) = TraceContext::of(statement).or(of_connection) {
            return Some(context);
        }
        let seen = || self.seen.fetch_add(1, Ordering::Relaxed);
        if self.one_in == 0 || !seen().is_multiple_of(self.one_in) {
            return None;
        }
        let mut trace = [0; 16];
        aws_lc_rs::rand::fill(&mut trace).ok()?;
        Some(TraceContext {
            trace: HexBytes(trace),
            parent: None,
        })
    }

    /// Hands a statement over; too many at once are left out.
    pub(crate) fn put(&self, mut statement: TracedStatement) {
        let Some(random) = txn::driver::random() else {
            return;
        };
        // The numbers behind it are those of its parts, of which there are fewer than 128, and none is 0.
        statement.span = random & !127 | 128;
        let _ = self.sender.try_send(statement);
    }
}
