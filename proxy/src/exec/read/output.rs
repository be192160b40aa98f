//! Passes the rows of a tree of row operators to the statement's sink, with the client's columns.

use crate::exec::sink::writer::SinkWriter;
use crate::session::ExecError;
use crate::session::client_io::ClientIo;
use wire::Malformed;
use wire::cells::RowShape;
use wire::column::ResultColumn;

/// Maximum bytes of rows that are held back from the client.
pub(super) const BUFFERED_BYTES_MAX: usize = 4 << 20;

/// When rows are flushed. Until then, the statement can fall back to another plan.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Flushing {
    /// When the sink is full, and before waiting for a shard.
    Early,
    WhenFull,
    /// After [`BUFFERED_BYTES_MAX`].
    Late,
    /// The complete result must be verified first.
    Never,
}

/// The destination of a tree's rows.
pub(super) struct Output<'a, 'w> {
    pub io: &'a mut ClientIo,
    pub writer: &'a mut SinkWriter<'w>,
    pub flushing: Flushing,
    /// The shape of the incoming rows, which may end in hidden columns.
    pub shape: RowShape<'a>,
    /// The client's columns.
    pub columns: &'a [ResultColumn],
    pub buffer: Vec<u8>,
}

impl Output<'_, '_> {
    /// Starts the result, unless a row has done so.
    pub(super) fn begin(&mut self) {
        self.writer.begin(self.io, self.columns);
    }

    pub(super) fn push(&mut self, row: &[u8]) -> Result<(), Malformed> {
        self.begin();
        if self.shape.columns.len() > self.columns.len() {
            self.buffer.clear();
            self.shape
                .put_first(row, self.columns.len(), &mut self.buffer)?;
            self.writer.push(self.io, &self.buffer);
        } else {
            self.writer.push(self.io, row);
        }
        Ok(())
    }

    pub(super) fn has_enough(&self) -> bool {
        self.flushing != Flushing::Never && self.writer.has_enough()
    }

    /// Keeps memory bounded. The source of the rows calls this after each.
    pub(super) async fn flush_if_full(&mut self) -> Result<(), ExecError> {
        let held_bytes = match self.flushing {
            Flushing::Early | Flushing::WhenFull => 0,
            Flushing::Late => BUFFERED_BYTES_MAX,
            Flushing::Never => usize::MAX,
        };
        if self.writer.bytes > held_bytes {
            self.writer.flush_if_full(self.io).await?;
        }
        Ok(())
    }
}
