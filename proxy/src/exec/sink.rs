//! Row sinks: the destinations of a query's rows. Every read writes to the sink of its `Run`.

pub(crate) mod client;
pub(crate) mod writer;

use crate::session::client_io::{ClientIo, OutputMark};
use std::pin::Pin;
use wire::column::ResultColumn;
use wire::rows::RowsEnd;

/// A flush in progress. It fails only if the client is gone.
pub(crate) type Flush<'a> = Pin<Box<dyn Future<Output = std::io::Result<()>> + 'a>>;

/// Receives one result set. The methods get the client's connection, because the sink may be, or wrap, the
/// client.
///
/// A sink that fails keeps the error for its owner and reports [`Self::has_enough`], so that the operator
/// leaves its connections usable. A final OK or ERR packet goes to no sink; it is in the outcome.
pub(crate) trait RowSink {
    /// Returns true if the responses of shards can be relayed to the client undecoded, bypassing the sink.
    fn is_client(&self) -> bool {
        false
    }

    /// Starts the result, or starts it afresh after an operator has declined.
    fn begin(&self, _io: &mut ClientIo, _columns: &[ResultColumn], _status: u16) {}

    /// Adds a row, which is encoded in the statement's row format.
    fn push(&self, io: &mut ClientIo, row: &[u8]);

    /// Returns true if the sink ignores further rows, so that the operator may end the result early.
    fn has_enough(&self) -> bool {
        false
    }

    /// Returns true if the sink should be flushed before the next row.
    fn is_full(&self, _io: &ClientIo) -> bool {
        false
    }

    /// Passes the rows on, after which they cannot be taken back. Returns `None` if the sink keeps them.
    fn flush<'a>(&'a self, _io: &'a mut ClientIo) -> Option<Flush<'a>> {
        None
    }

    /// Withdraws a result that has not been flushed. The client's output was at `start` before it.
    fn take_back(&self, _io: &mut ClientIo, _start: OutputMark) {}

    /// Completes the result.
    fn end(&self, _io: &mut ClientIo, _end: RowsEnd) {}
}

/// Drops the rows of a query that runs only for its locks, assignments or profile.
pub(crate) struct DiscardSink;

impl RowSink for DiscardSink {
    fn push(&self, _io: &mut ClientIo, _row: &[u8]) {}
}
