//! The interface of the operators that process rows in the proxy: limit, sort and aggregate. Each is the sink
//! of its child. Unlike the statement's sink, it gets the keys that the child has decoded, and can abort.

use super::output::Output;
use super::value::Value;
use crate::session::ExecError;
use errors::ReadError;
use wire::Malformed;

/// Receives the rows of a child operator. The root of the tree writes to `out`.
pub(super) trait RowOperator {
    /// Adds a row. `keys` are the values that this operator groups or sorts by.
    fn push(&mut self, out: &mut Output<'_, '_>, row: &[u8], keys: Vec<Value>)
    -> Result<(), Abort>;

    /// Returns true if further rows cannot change the result.
    fn has_enough(&self, _out: &Output<'_, '_>) -> bool {
        false
    }
}

/// The reason why an operator stopped.
pub(super) enum Abort {
    Failed(ExecError),
    Malformed(Malformed),
    Unsupported,
    /// Equal values in a group have different bytes. A single server would choose by its row order.
    Ambiguous,
    /// No shard has a row, so any one shard can compute the result of the client's statement.
    NoRows,
    /// The buffered rows may not be the first rows, or they exceed the buffer.
    Unproven,
    /// Values are longer than a server keeps them. Holds the error for a client that has already received
    /// rows.
    Inexact(ReadError),
}

impl<E: Into<ExecError>> From<E> for Abort {
    fn from(e: E) -> Self {
        Abort::Failed(e.into())
    }
}

impl From<Malformed> for Abort {
    fn from(e: Malformed) -> Self {
        Abort::Malformed(e)
    }
}
