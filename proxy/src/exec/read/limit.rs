//! Limit: applies OFFSET and LIMIT, and writes the remaining rows to its sink.

use crate::exec::sink::{Row, RowSink};
use crate::session::client_io::ClientIo;
use router::bind::limit::RowLimit;
use std::cell::Cell;

pub(super) struct Limit<'a> {
    bounds: RowLimit,
    sink: &'a dyn RowSink,
    /// The number of rows so far, including those that OFFSET skips.
    pub seen: Cell<u64>,
}

impl<'a> Limit<'a> {
    pub(super) fn new(bounds: RowLimit, sink: &'a dyn RowSink) -> Self {
        let seen = Cell::new(0);
        Self { bounds, sink, seen }
    }
}

impl RowSink for Limit<'_> {
    fn push(&self, io: &mut ClientIo, row: Row<'_>) {
        if self.has_enough() {
            return;
        }
        self.seen.update(|n| n + 1);
        if self.seen.get() > self.bounds.offset {
            self.sink.push(io, row);
        }
    }

    fn has_enough(&self) -> bool {
        self.bounds.end().is_some_and(|end| self.seen.get() >= end) || self.sink.has_enough()
    }
}
