//! An operator's side of a row sink.

use super::RowSink;
use crate::exec::Run;
use crate::session::client_io::{ClientIo, OutputMark};
use crate::session::{ExecError, Session};
use wire::caps::SERVER_STATUS_IN_TRANS;
use wire::column::ResultColumn;
use wire::rows::RowsEnd;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Progress {
    NotBegun,
    /// The result began at this mark, and can still be taken back.
    Held(OutputMark),
    Flushed,
}

/// Writes one operator's result to the statement's sink.
pub(crate) struct SinkWriter<'a> {
    sink: &'a dyn RowSink,
    status: u16,
    progress: Progress,
    /// The number of rows written.
    pub rows: u64,
    /// Their size as packets.
    pub bytes: usize,
}

impl<'a> SinkWriter<'a> {
    pub(crate) fn new(s: &Session, run: Run<'a>) -> Self {
        Self {
            sink: run.sink,
            status: s.status() | run.more,
            progress: Progress::NotBegun,
            rows: 0,
            bytes: 0,
        }
    }

    /// Starts the result, unless it has been started.
    pub(crate) fn begin(&mut self, io: &mut ClientIo, columns: &[ResultColumn]) {
        if self.progress == Progress::NotBegun {
            self.progress = Progress::Held(io.mark());
            self.sink.begin(io, columns, self.status);
        }
    }

    pub(crate) fn push(&mut self, io: &mut ClientIo, row: &[u8]) {
        self.rows += 1;
        self.bytes += wire::HEADER_LEN + row.len();
        self.sink.push(io, row);
    }

    pub(crate) fn has_enough(&self) -> bool {
        self.progress != Progress::NotBegun && self.sink.has_enough()
    }

    pub(crate) async fn flush_if_full(&mut self, io: &mut ClientIo) -> Result<(), ExecError> {
        if self.sink.is_full(io) {
            self.flush(io).await?;
        }
        Ok(())
    }

    pub(crate) async fn flush(&mut self, io: &mut ClientIo) -> Result<(), ExecError> {
        if let Some(flush) = self.sink.flush(io) {
            self.progress = Progress::Flushed;
            flush.await.map_err(|_| ExecError::Gone)?;
        }
        Ok(())
    }

    /// Returns true if rows have left the sink, so that the operator can no longer decline.
    pub(crate) fn is_flushed(&self) -> bool {
        self.progress == Progress::Flushed
    }

    /// Withdraws the result, unless it has been flushed.
    pub(crate) fn take_back(&self, io: &mut ClientIo) {
        if let Progress::Held(start) = self.progress {
            self.sink.take_back(io, start);
        }
    }

    pub(crate) fn end(self, s: &mut Session, warnings: u16) {
        // The read may have opened the transaction.
        let status = self.status | (s.status() & SERVER_STATUS_IN_TRANS);
        self.sink.end(&mut s.io, RowsEnd { warnings, status });
    }
}
