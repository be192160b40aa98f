//! Why a merge, or an operator above it, stops before the end of its rows.

use crate::session::ExecError;
use errors::ReadError;
use wire::Malformed;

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
