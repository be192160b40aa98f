//! Streams the rows of a result, so that callers can merge several results, strip hidden columns or drop
//! rows. Rows stay undecoded until a value is needed. At most one read and one row are buffered ahead, so a
//! slow reader applies backpressure to the server.

use crate::conn::ServerConn;
use crate::error::ShardError;
use std::task::{Context, Poll};
use wire::caps::SERVER_MORE_RESULTS_EXISTS;
use wire::cells::RowShape;
use wire::column::ResultColumn;
use wire::command::execute::ParamList;
use wire::framer::Expect;
use wire::reply::{ErrPacket, OkPacket};
use wire::resultset::RowFormat;
use wire::rows::{RowBytes, RowEvent, RowReader, RowsEnd};

/// How a stream ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StreamEnd {
    /// The result set ended after its last row.
    Rows(RowsEnd),
    /// There was no result set.
    Ok(OkPacket),
    /// The statement failed, possibly after some rows.
    Err(ErrPacket),
}

/// Reads the pending response of a connection row by row.
#[derive(Debug)]
pub struct RowStream {
    reader: RowReader,
    buf: Vec<u8>,
    /// Bytes of the buffer already consumed.
    at: usize,
    row: RowBytes,
    end: Option<StreamEnd>,
    /// Total bytes received.
    bytes: usize,
}

/// Maximum size of a row that can be copied; max_allowed_packet is 16 MiB by default.
pub const COPIED_ROW_BYTES_MAX: usize = 15 << 20;

impl RowStream {
    /// Sends a query in the text protocol, which saves the round trip of a prepare.
    pub async fn query(conn: &mut ServerConn, sql: &[u8]) -> Result<Self, ShardError> {
        conn.query(sql).await?;
        conn.flush().await?;
        Ok(Self::new(conn, COPIED_ROW_BYTES_MAX))
    }

    /// Sends a SELECT in the binary protocol, which preserves floats exactly.
    pub async fn select(conn: &mut ServerConn, sql: &str) -> Result<Self, ShardError> {
        let id = conn.prepare_internal(sql.as_bytes()).await?;
        Self::execute(conn, id, &ParamList::default(), &[]).await
    }

    /// Executes and closes the prepared SELECT `id`, with its parameters and their `long` data.
    pub async fn execute(
        conn: &mut ServerConn,
        id: u32,
        params: &ParamList,
        long: &[(u16, Vec<u8>)],
    ) -> Result<Self, ShardError> {
        conn.execute(&params.execution(id, 0), long).await?;
        conn.flush().await?;
        conn.queue_close(id);
        Ok(Self::new(conn, COPIED_ROW_BYTES_MAX))
    }

    /// Creates a stream for the pending response on `conn`. A row longer than `row_bytes_max` is an error.
    pub fn new(conn: &ServerConn, row_bytes_max: usize) -> Self {
        Self {
            reader: RowReader::new(conn.class.deprecate_eof, row_bytes_max)
                .numbered_from(conn.response_seq()),
            buf: Vec::new(),
            at: 0,
            row: RowBytes::At(0..0),
            end: None,
            bytes: 0,
        }
    }

    /// Returns the columns; empty before the first [`Self::next`] and for responses without a result set.
    pub fn columns(&self) -> &[ResultColumn] {
        &self.reader.columns
    }

    /// The current row's payload.
    pub fn row(&self) -> &[u8] {
        match &self.row {
            RowBytes::At(range) => self.buf.get(range.clone()).unwrap_or_default(),
            RowBytes::Joined(bytes) => bytes,
        }
    }

    /// Returns cell `n` of the current row; `None` is NULL.
    pub fn cell(&self, format: RowFormat, n: usize) -> Result<Option<&[u8]>, wire::Malformed> {
        let columns = self.columns();
        RowShape { columns, format }.cell(self.row(), n)
    }

    /// Returns the warning count of a result set that has ended, and otherwise 0.
    pub fn warnings(&self) -> u16 {
        match &self.end {
            Some(StreamEnd::Rows(end)) => end.warnings,
            _ => 0,
        }
    }

    /// Returns the number of response bytes received so far.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns how the stream ended, or `None` while it is still open.
    pub fn end(&self) -> Option<&StreamEnd> {
        self.end.as_ref()
    }

    /// Reads up to the column definitions, or to the end of a response that has none.
    pub async fn open(&mut self, conn: &mut ServerConn) -> Result<(), ShardError> {
        conn.poll_while_live(|cx, conn| self.poll_item(cx, conn))
            .await
            .map(drop)
    }

    /// Advances to the next row; returns false at the end. The columns are available after the first call.
    pub async fn next(&mut self, conn: &mut ServerConn) -> Result<bool, ShardError> {
        conn.poll_while_live(|cx, conn| self.poll_next(cx, conn))
            .await
    }

    /// Like [`Self::next`], but fails if the response ends with an ERR packet.
    pub async fn next_row(&mut self, conn: &mut ServerConn) -> Result<bool, ShardError> {
        let has_row = self.next(conn).await?;
        match &self.end {
            Some(StreamEnd::Err(err)) => Err(conn.server_error(err.clone())),
            _ => Ok(has_row),
        }
    }

    /// Reads the payloads of the remaining rows. The query must limit their number.
    pub async fn read_all(&mut self, conn: &mut ServerConn) -> Result<Vec<Vec<u8>>, ShardError> {
        let mut rows = Vec::new();
        while self.next_row(conn).await? {
            rows.push(self.row().to_vec());
        }
        Ok(rows)
    }

    /// Polling form of [`Self::next`], for callers that read several streams.
    pub fn poll_next(
        &mut self,
        cx: &mut Context<'_>,
        conn: &mut ServerConn,
    ) -> Poll<Result<bool, ShardError>> {
        loop {
            match std::task::ready!(self.poll_item(cx, conn)) {
                Err(e) => return Poll::Ready(Err(e)),
                Ok(Got::Columns) => {}
                Ok(Got::Row) => return Poll::Ready(Ok(true)),
                Ok(Got::End) => return Poll::Ready(Ok(false)),
            }
        }
    }

    fn poll_item(
        &mut self,
        cx: &mut Context<'_>,
        conn: &mut ServerConn,
    ) -> Poll<Result<Got, ShardError>> {
        if self.end.is_some() {
            return Poll::Ready(Ok(Got::End));
        }
        loop {
            let rest = self.buf.get(self.at..).unwrap_or_default();
            let (item, taken) = match self.reader.step(rest) {
                Ok(step) => step,
                Err(e) => return Poll::Ready(Err(conn.broken(e))),
            };
            let base = self.at;
            self.at += taken;
            let end = match item {
                RowEvent::Need(_) => {
                    self.buf.drain(..self.at);
                    self.at = 0;
                    match std::task::ready!(self.poll_fill(cx, conn)) {
                        Ok(()) => continue,
                        Err(e) => {
                            if let ShardError::Server { err, .. } = &e {
                                // A prefix failed, so no response will follow.
                                self.end = Some(StreamEnd::Err(err.clone()));
                            }
                            return Poll::Ready(Err(e));
                        }
                    }
                }
                RowEvent::Columns => return Poll::Ready(Ok(Got::Columns)),
                RowEvent::Row(RowBytes::At(r)) => {
                    self.row = RowBytes::At(base + r.start..base + r.end);
                    return Poll::Ready(Ok(Got::Row));
                }
                RowEvent::Row(joined) => {
                    self.row = joined;
                    return Poll::Ready(Ok(Got::Row));
                }
                RowEvent::End(end) => {
                    conn.note_status(Expect::Result, end.status);
                    conn.note_changes(end.status, &[]);
                    StreamEnd::Rows(end)
                }
                RowEvent::Ok(ok) => {
                    conn.note_status(Expect::Result, ok.status);
                    conn.note_changes(ok.status, &ok.session_state);
                    conn.note_internal_ok(&ok);
                    StreamEnd::Ok(ok)
                }
                RowEvent::Err(mut err) => {
                    conn.note_possible_locks();
                    crate::account::mask_account(&mut err);
                    StreamEnd::Err(err)
                }
            };
            // Trailing bytes or a second result are unexpected, so the connection cannot be trusted.
            let more = match &end {
                StreamEnd::Rows(end) => end.status & SERVER_MORE_RESULTS_EXISTS != 0,
                StreamEnd::Ok(ok) => ok.status & SERVER_MORE_RESULTS_EXISTS != 0,
                StreamEnd::Err(_) => false,
            };
            conn.dirty = more || self.at != self.buf.len();
            self.end = Some(end);
            return Poll::Ready(Ok(Got::End));
        }
    }

    fn poll_fill(
        &mut self,
        cx: &mut Context<'_>,
        conn: &mut ServerConn,
    ) -> Poll<Result<(), ShardError>> {
        let buf = &mut self.buf;
        let all = &mut self.bytes;
        conn.poll_read_with(cx, |bytes| {
            buf.extend_from_slice(bytes);
            *all += bytes.len();
            (bytes.len(), ())
        })
    }
}

enum Got {
    Columns,
    Row,
    End,
}
