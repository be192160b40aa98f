//! The sink above limit, sort and aggregate. It begins and flushes their result, with the client's columns.

use super::abort::Abort;
use crate::exec::sink::writer::SinkWriter;
use crate::exec::sink::{Row, RowSink};
use crate::session::client_io::ClientIo;
use std::cell::{Cell, RefCell};
use wire::cells::RowShape;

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
pub(super) struct Output<'a> {
    pub writer: &'a SinkWriter<'a>,
    pub flushing: Flushing,
    /// The client's columns. Incoming rows may have hidden columns after them.
    pub shape: RowShape<'a>,
    buffer: RefCell<Vec<u8>>,
    /// Set by the sink in the tree that fails.
    pub abort: Cell<Option<Abort>>,
}

impl<'a> Output<'a> {
    pub(super) fn new(writer: &'a SinkWriter<'a>, shape: RowShape<'a>, flushing: Flushing) -> Self {
        Self {
            writer,
            flushing,
            shape,
            buffer: RefCell::default(),
            abort: Cell::new(None),
        }
    }

    /// Reports a failed sink, or else keeps memory bounded. The source of the rows calls this after each.
    pub(super) async fn after_row(&self, io: &mut ClientIo) -> Result<(), Abort> {
        self.abort.take().map_or(Ok(()), Err)?;
        let held_bytes = match self.flushing {
            Flushing::Early | Flushing::WhenFull => 0,
            Flushing::Late => BUFFERED_BYTES_MAX,
            Flushing::Never => usize::MAX,
        };
        if self.writer.bytes.get() > held_bytes {
            self.writer.flush_if_full(io).await?;
        }
        Ok(())
    }
}

impl RowSink for Output<'_> {
    fn push(&self, io: &mut ClientIo, Row { columns, bytes, .. }: Row<'_>) {
        let shown = self.shape.columns;
        self.writer.begin(io, shown);
        if columns.len() <= shown.len() {
            return self.writer.push(io, Row::new(shown, bytes));
        }
        let buffer = &mut *self.buffer.borrow_mut();
        buffer.clear();
        let format = self.shape.format;
        match (RowShape { columns, format }).put_first(bytes, shown.len(), buffer) {
            Ok(()) => self.writer.push(io, Row::new(shown, buffer)),
            Err(error) => self.abort.set(Some(error.into())),
        }
    }

    fn has_enough(&self) -> bool {
        self.flushing != Flushing::Never && self.writer.has_enough()
    }
}
