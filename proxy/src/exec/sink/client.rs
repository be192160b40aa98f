//! The client as a row sink.

use super::{Flush, Row, RowSink};
use crate::session::client_io::{ClientIo, OUT_BYTES_MAX, OutputMark};
use wire::caps::{CLIENT_DEPRECATE_EOF, CLIENT_SESSION_TRACK};
use wire::column::ResultColumn;
use wire::reply::{OkPacket, put_eof};
use wire::result_writer::ResultWriter;
use wire::rows::RowsEnd;

/// Frames rows as a result set in the client's output queue.
pub(crate) struct ClientSink;

impl RowSink for ClientSink {
    fn is_client(&self) -> bool {
        true
    }

    fn begin(&self, io: &mut ClientIo, columns: &[ResultColumn], status: u16) {
        let capabilities = io.capabilities;
        // `end` cannot use this writer: it also ends results whose columns were relayed.
        io.put_packets(|out, seq| _ = ResultWriter::begin(out, seq, columns, capabilities, status));
    }

    fn push(&self, io: &mut ClientIo, row: Row<'_>) {
        io.put(row.bytes);
    }

    fn is_full(&self, io: &ClientIo) -> bool {
        io.queued() > OUT_BYTES_MAX
    }

    fn flush<'a>(&'a self, io: &'a mut ClientIo) -> Option<Flush<'a>> {
        Some(Box::pin(io.flush()))
    }

    fn take_back(&self, io: &mut ClientIo, start: OutputMark) {
        io.rewind(start);
    }

    fn end(&self, io: &mut ClientIo, RowsEnd { warnings, status }: RowsEnd) {
        io.rows_end = Some(io.mark());
        let capabilities = io.capabilities & !CLIENT_SESSION_TRACK;
        if capabilities & CLIENT_DEPRECATE_EOF == 0 {
            return io.put_with(|out| put_eof(out, warnings, status));
        }
        let ok = OkPacket {
            status,
            warnings,
            ..OkPacket::default()
        };
        io.put_with(|out| ok.encode(out, 0xfe, capabilities));
    }
}
