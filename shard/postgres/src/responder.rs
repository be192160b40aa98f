//! The adapter's end of the stream: reads commands, and writes MySQL responses.

use crate::failure::{Failure, Outcome};
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};
use wire::caps::CLIENT_DEPRECATE_EOF;
use wire::column::ResultColumn;
use wire::packet::{NextPayload, next_payload, put_packet_with};
use wire::reply::{ErrPacket, OkPacket};
use wire::result_writer::ResultWriter;
use wire::resultset::{ResultSet, RowFormat};
use wire::rows::RowsEnd;

/// A response is held back up to this size, so that a statement can still run again in another way.
const BUFFER_BYTES: usize = 256 << 10;
/// The largest max_allowed_packet.
const COMMAND_BYTES_MAX: usize = 1 << 30;

/// A point to which the response can be taken back while nothing after it has been sent.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Mark {
    length: usize,
    seq: u8,
    flushes: u64,
}

/// Reads commands and buffers responses.
pub(crate) struct Responder {
    stream: DuplexStream,
    input: Vec<u8>,
    pub out: Vec<u8>,
    pub seq: u8,
    pub capabilities: u64,
    flushes: u64,
}

fn closed<E>(_: E) -> Failure {
    Failure::Lost("the proxy has closed the connection".to_string())
}

impl Responder {
    pub(crate) fn new(stream: DuplexStream, capabilities: u64) -> Self {
        Self {
            stream,
            input: Vec::new(),
            out: Vec::new(),
            seq: 0,
            capabilities,
            flushes: 0,
        }
    }

    pub(crate) fn deprecates_eof(&self) -> bool {
        self.capabilities & CLIENT_DEPRECATE_EOF != 0
    }

    /// Returns the payload of the next command.
    pub(crate) async fn command(&mut self) -> Outcome<Vec<u8>> {
        loop {
            let (payload, consumed, seq) =
                match next_payload(&self.input, 0, COMMAND_BYTES_MAX).map_err(closed)? {
                    NextPayload::Whole {
                        payload,
                        consumed,
                        seq,
                    } => (self.input[payload].to_vec(), consumed, seq),
                    NextPayload::Joined {
                        payload,
                        consumed,
                        seq,
                    } => (payload, consumed, seq),
                    NextPayload::Need(length) => {
                        self.input
                            .reserve(length.max(1024) - self.input.len().min(length));
                        if self
                            .stream
                            .read_buf(&mut self.input)
                            .await
                            .map_err(closed)?
                            == 0
                        {
                            return Err(closed(()));
                        }
                        continue;
                    }
                };
            self.input.drain(..consumed);
            self.input.shrink_to(BUFFER_BYTES);
            self.seq = seq.wrapping_add(1);
            return Ok(payload);
        }
    }

    pub(crate) async fn flush(&mut self) -> Outcome {
        self.flushes += 1;
        self.stream.write_all(&self.out).await.map_err(closed)?;
        self.out.clear();
        self.out.shrink_to(BUFFER_BYTES);
        Ok(())
    }

    pub(crate) async fn flush_if_full(&mut self) -> Outcome {
        if self.out.len() > BUFFER_BYTES {
            self.flush().await
        } else {
            Ok(())
        }
    }

    pub(crate) fn mark(&self) -> Mark {
        Mark {
            length: self.out.len(),
            seq: self.seq,
            flushes: self.flushes,
        }
    }

    /// Takes back the response after `mark`; returns false if a part of it has been sent.
    pub(crate) fn rewind(&mut self, mark: Mark) -> bool {
        let is_unsent = mark.flushes == self.flushes;
        if is_unsent {
            self.out.truncate(mark.length);
            self.seq = mark.seq;
        }
        is_unsent
    }

    pub(crate) fn packet(&mut self, fill: impl FnOnce(&mut Vec<u8>)) {
        put_packet_with(&mut self.out, &mut self.seq, fill);
    }

    pub(crate) fn ok(&mut self, ok: &OkPacket) {
        let capabilities = self.capabilities;
        self.packet(|out| ok.encode(out, 0, capabilities));
    }

    pub(crate) fn error(&mut self, err: &ErrPacket) {
        self.packet(|out| err.encode(out));
    }

    pub(crate) fn begin_rows(&mut self, columns: &[ResultColumn], status: u16) -> ResultWriter {
        ResultWriter::begin(
            &mut self.out,
            &mut self.seq,
            columns,
            self.capabilities,
            status,
        )
    }

    pub(crate) fn end_rows(&mut self, writer: ResultWriter, end: RowsEnd) {
        writer.end(&mut self.out, &mut self.seq, end);
    }

    pub(crate) fn result_set(&mut self, set: &ResultSet, format: RowFormat, status: u16) {
        set.encode(
            &mut self.out,
            &mut self.seq,
            self.capabilities,
            status,
            format,
        );
    }
}

/// The last packet of a successful response. Its status flags are added when the statement has ended.
pub(crate) enum Reply {
    Ok(OkPacket),
    /// The rows have been written.
    Rows(ResultWriter, RowsEnd),
    /// A small result set of the adapter's own.
    Table(ResultSet),
}

impl Reply {
    pub(crate) fn done() -> Self {
        Self::Ok(OkPacket::default())
    }

    /// Returns a result set of strings. It has a column without a name for each one that `names` lacks.
    pub(crate) fn table(names: &[&str], rows: Vec<Vec<String>>) -> Self {
        let width = rows.first().map_or(1, Vec::len).max(names.len());
        let names = Vec::from_iter((0..width).map(|n| names.get(n).copied().unwrap_or_default()));
        let mut set = ResultSet::with_text_columns(&names);
        rows.into_iter().for_each(|row| set.row(row));
        Self::Table(set)
    }
}
