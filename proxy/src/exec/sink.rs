//! Row sinks: the destinations of a query's rows. Every read writes to the sink of its `Run`.

pub(crate) mod client;
pub(crate) mod writer;

use crate::exec::read::value::Value;
use crate::session::ExecError;
use crate::session::client_io::{ClientIo, OutputMark};
use std::pin::Pin;
use wire::column::ResultColumn;
use wire::rows::RowsEnd;

/// A flush in progress. It fails only if the client is gone.
pub(crate) type Flush<'a> = Pin<Box<dyn Future<Output = std::io::Result<()>> + 'a>>;

/// A row on its way to a sink.
pub(crate) struct Row<'a> {
    /// The types that `bytes` are encoded in. They can differ between shards during a schema change.
    pub columns: &'a [ResultColumn],
    pub bytes: &'a [u8],
    /// The values that the sink groups or sorts by, which its child has already decoded.
    pub keys: Vec<Value>,
}

impl<'a> Row<'a> {
    pub(crate) fn new(columns: &'a [ResultColumn], bytes: &'a [u8]) -> Self {
        let keys = Vec::new();
        Self {
            columns,
            bytes,
            keys,
        }
    }

    pub(crate) fn with_keys(self, keys: Vec<Value>) -> Self {
        Self { keys, ..self }
    }
}

/// Receives one result set. The methods get the client's connection, because the sink may be, or wrap, the
/// client. A fetch runs while that connection is being watched, so its `Io` is `()`.
///
/// A sink that fails keeps the error for its owner and reports [`Self::has_enough`], so that the operator
/// leaves its connections usable. A final OK or ERR packet goes to no sink; it is in the outcome.
pub(crate) trait RowSink<Io = ClientIo> {
    /// Returns true if the responses of shards can be relayed to the client undecoded, bypassing the sink.
    fn is_client(&self) -> bool {
        false
    }

    /// Starts the result, or starts it afresh after an operator has declined.
    fn begin(&self, _io: &mut Io, _columns: &[ResultColumn], _status: u16) {}

    /// Adds a row, which is encoded in the statement's row format.
    fn push(&self, io: &mut Io, row: Row<'_>);

    /// Returns true if the sink ignores further rows, so that the operator may end the result early.
    fn has_enough(&self) -> bool {
        false
    }

    /// Hands the error of a failed sink to an operator that will stop with it.
    fn take_error(&self) -> Option<ExecError> {
        None
    }

    /// Returns true if the sink should be flushed before the next row.
    fn is_full(&self, _io: &Io) -> bool {
        false
    }

    /// Passes the rows on, after which they cannot be taken back. Returns `None` if the sink keeps them.
    fn flush<'a>(&'a self, _io: &'a mut Io) -> Option<Flush<'a>> {
        None
    }

    /// Withdraws a result that has not been flushed. The client's output was at `start` before it.
    fn take_back(&self, _io: &mut Io, _start: OutputMark) {}

    /// Completes the result.
    fn end(&self, _io: &mut Io, _end: RowsEnd) {}
}

/// Drops the rows of a query that runs only for its locks, assignments or profile.
pub(crate) struct DiscardSink;

impl RowSink for DiscardSink {
    fn push(&self, _io: &mut ClientIo, _row: Row<'_>) {}
}
