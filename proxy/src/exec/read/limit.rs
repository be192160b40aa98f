//! Limit: applies OFFSET and LIMIT, and writes the remaining rows to the output.

use super::output::Output;
use super::row_operator::{Abort, RowOperator};
use super::value::Value;
use router::bind::limit::RowLimit;

pub(super) struct Limit {
    bounds: RowLimit,
    /// The number of rows so far, including those that OFFSET skips.
    pub seen: u64,
}

impl Limit {
    pub(super) fn new(bounds: RowLimit) -> Self {
        Self { bounds, seen: 0 }
    }
}

impl RowOperator for Limit {
    fn push(&mut self, out: &mut Output<'_, '_>, row: &[u8], _: Vec<Value>) -> Result<(), Abort> {
        if self.has_enough(out) {
            return Ok(());
        }
        self.seen += 1;
        if self.seen > self.bounds.offset {
            out.push(row)?;
        }
        Ok(())
    }

    fn has_enough(&self, out: &Output<'_, '_>) -> bool {
        self.bounds.end().is_some_and(|end| self.seen >= end) || out.has_enough()
    }
}
