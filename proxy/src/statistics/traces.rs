//! Selects statements for tracing: those with a trace context from the application, and a sample of the rest.

use stats::trace::{HexBytes, TraceContext, TracedStatement};
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::sync::mpsc::Sender;

/// The destination and sampling rate of traces.
#[derive(Debug)]
pub struct Traces {
    /// The queue of traced statements; sending never blocks.
    pub sender: Sender<TracedStatement>,
    /// One in this many statements without a trace context is traced; 0 disables sampling.
    pub sample_one_in: u64,
    seen: AtomicU64,
}

impl Traces {
    /// Creates a tracer that sends to `sender`.
    pub fn new(sender: Sender<TracedStatement>, sample_one_in: u64) -> Self {
        Self {
            sender,
            sample_one_in,
            seen: AtomicU64::new(0),
        }
    }

    /// Returns the trace context of a statement, if it is traced: its own, its connection's, or a new sampled
    /// one.
    pub(crate) fn context(
        &self,
        statement: &[u8],
        of_connection: Option<TraceContext>,
    ) -> Option<TraceContext> {
        if let Some(context) = TraceContext::of(statement).or(of_connection) {
            return Some(context);
        }
        let seen = || self.seen.fetch_add(1, Ordering::Relaxed);
        if self.sample_one_in == 0 || !seen().is_multiple_of(self.sample_one_in) {
            return None;
        }
        let mut trace = [0; 16];
        aws_lc_rs::rand::fill(&mut trace).ok()?;
        Some(TraceContext {
            trace: HexBytes(trace),
            parent: None,
        })
    }

    /// Queues a traced statement, dropping it if the queue is full.
    pub(crate) fn put(&self, mut statement: TracedStatement) {
        let Some(random) = txn::recovery_service::random() else {
            return;
        };
        // The ids that follow are reserved for child spans, of which there are fewer than 128. No id is 0.
        statement.span = random & !127 | 128;
        let _ = self.sender.try_send(statement);
    }
}
