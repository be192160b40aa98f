//! An operator's side of a row sink.

use super::{Row, RowSink};
use crate::exec::Run;
use crate::session::client_io::{ClientIo, OutputMark};
use crate::session::{ExecError, Session};
use std::cell::Cell;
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
    progress: Cell<Progress>,
    /// The number of rows written.
    pub rows: Cell<u64>,
    /// Their size as packets.
    pub bytes: Cell<usize>,
}

impl<'a> SinkWriter<'a> {
    pub(crate) fn new(session: &Session, run: Run<'a>) -> Self {
        Self {
            sink: run.sink,
            status: session.status() | run.more,
            progress: Cell::new(Progress::NotBegun),
            rows: Cell::new(0),
            bytes: Cell::new(0),
        }
    }

    /// Starts the result, unless it has been started.
    pub(crate) fn begin(&self, io: &mut ClientIo, columns: &[ResultColumn]) {
        if self.progress.get() == Progress::NotBegun {
            self.progress.set(Progress::Held(io.mark()));
            self.sink.begin(io, columns, self.status);
        }
    }

    pub(crate) fn push(&self, io: &mut ClientIo, row: Row<'_>) {
        self.rows.update(|n| n + 1);
        self.bytes
            .update(|n| n + wire::HEADER_LEN + row.bytes.len());
        self.sink.push(io, row);
    }

    pub(crate) fn has_enough(&self) -> bool {
        self.progress.get() != Progress::NotBegun && self.sink.has_enough()
    }

    pub(crate) async fn flush_if_full(&self, io: &mut ClientIo) -> Result<(), ExecError> {
        if self.sink.is_full(io) {
            self.flush(io).await?;
        }
        Ok(())
    }

    pub(crate) async fn flush(&self, io: &mut ClientIo) -> Result<(), ExecError> {
        if let Some(flush) = self.sink.flush(io) {
            self.progress.set(Progress::Flushed);
            flush.await.map_err(|_| ExecError::Gone)?;
        }
        Ok(())
    }

    /// Returns true if rows have left the sink, so that the operator can no longer decline.
    pub(crate) fn is_flushed(&self) -> bool {
        self.progress.get() == Progress::Flushed
    }

    /// Withdraws the result, unless it has been flushed.
    pub(crate) fn take_back(&self, io: &mut ClientIo) {
        if let Progress::Held(start) = self.progress.get() {
            self.sink.take_back(io, start);
        }
    }

    pub(crate) fn end(self, session: &mut Session, warnings: u16) {
        // The read may have opened the transaction.
        let status = self.status | (session.status() & SERVER_STATUS_IN_TRANS);
        self.sink.end(&mut session.io, RowsEnd { warnings, status });
    }
}
