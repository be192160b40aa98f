//! The interface of aggregate functions, whether they combine the shards' partial values or fold single rows.

use crate::exec::read::abort::Abort;
use crate::exec::read::value::{ColumnReader, Value};
use errors::ReadError;
use wire::Malformed;
use wire::cells::RowShape;

/// Only a server can compute the value.
pub(super) const INEXACT: Abort = Abort::Inexact(ReadError::InexactAggregate);

/// Computes one column of one group after another.
pub(super) trait Accumulator {
    fn add(&mut self, row: &GroupRow<'_>) -> Result<(), Abort>;

    /// Ends the group that began with `first`. Returns `None` if that row has the result, such as NULL.
    fn finish(&mut self, first: &GroupRow<'_>) -> Result<Option<Computed>, Abort>;

    /// True if a server might return a different valid result, depending on its execution plan.
    fn is_ambiguous(&self) -> bool {
        false
    }

    /// The size of a value that grows with each row.
    fn buffered_bytes(&self) -> usize {
        0
    }

    /// Returns the warning of the finished group. A server may skip the work for a value that is not needed.
    fn truncation(&mut self, _is_needed: bool) -> Option<Truncation> {
        None
    }
}

/// A row of a group.
pub(super) struct GroupRow<'r> {
    pub shape: RowShape<'r>,
    pub bytes: &'r [u8],
    /// The position in the group, from 1.
    pub number: u64,
    /// The keys that order the rows within the group.
    pub keys: &'r [Value],
    /// The keys equal those of the previous row, so DISTINCT skips this one.
    pub is_duplicate: bool,
}

impl<'r> GroupRow<'r> {
    pub(super) fn first(shape: RowShape<'r>, bytes: &'r [u8], keys: &'r [Value]) -> Self {
        Self {
            shape,
            bytes,
            number: 1,
            keys,
            is_duplicate: false,
        }
    }

    pub(super) fn value(&self, reader: &ColumnReader) -> Result<Value, Malformed> {
        reader.value(&self.shape, self.bytes)
    }

    pub(super) fn cell(&self, at: usize) -> Result<Option<&[u8]>, Malformed> {
        self.shape.cell(self.bytes, at)
    }
}

/// The result of an aggregate function.
pub(super) struct Computed {
    /// For HAVING and ORDER BY, which may see more digits than the client.
    pub value: Value,
    pub cell: Vec<u8>,
}

/// A warning that a value was truncated.
pub(super) struct Truncation {
    /// Sort key for the warnings of one group.
    pub order: u64,
    /// The row number in the warning.
    pub row: u64,
}
