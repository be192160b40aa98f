//! Reads a shard's response as rows, for any sink other than the client.

use super::{Part, Relay, RelayError, RelayStep};
use crate::exec::backend::row_streams::ROW_BYTES_MAX;
use crate::exec::sink::Row;
use shard::{RowStream, ShardPool, StreamEnd};
use std::future::poll_fn;
use std::task::Poll;
use wire::column::ResultColumn;
use wire::read::put_lenenc_bytes;

impl Relay<'_> {
    /// Reads the whole response, even if the sink has enough rows, so that the connection stays usable.
    pub(super) async fn push_rows(&mut self, pool: &ShardPool) -> Result<(), RelayError> {
        let sink = self.options.sink;
        let mut rows = RowStream::new(self.conn, ROW_BYTES_MAX);
        let mut has_row = self.next_row(&mut rows, pool).await?;
        if matches!(rows.end(), None | Some(StreamEnd::Rows(_))) {
            self.begin_rows(rows.columns())?;
        }
        while has_row {
            self.end.rows += 1;
            sink.push(self.io, Row::new(rows.columns(), rows.row()));
            if sink.is_full(self.io)
                && let Some(flush) = sink.flush(self.io)
            {
                flush.await.map_err(|_| RelayError::Gone)?;
            }
            has_row = self.next_row(&mut rows, pool).await?;
        }
        self.end.bytes = rows.bytes();
        match rows.end().cloned() {
            Some(StreamEnd::Rows(mut end)) => {
                self.end.status = end.status;
                self.end.warnings = end.warnings;
                if matches!(self.options.part, Part::Whole | Part::Last) {
                    end.status = self.options.status(end.status);
                    end.warnings = end.warnings.saturating_add(self.options.warnings_before);
                    sink.end(self.io, end);
                }
            }
            Some(StreamEnd::Ok(ok)) => {
                self.end.status = ok.status;
                self.end.warnings = ok.warnings;
                self.end.session_state = ok.session_state.clone();
                self.end.ok = Some(ok);
            }
            Some(StreamEnd::Err(err)) => self.end.err = Some(self.options.error(err)),
            None => {}
        }
        Ok(())
    }

    /// Advances to the next row; returns false at the end.
    async fn next_row(
        &mut self,
        rows: &mut RowStream,
        pool: &ShardPool,
    ) -> Result<bool, RelayError> {
        loop {
            let step = poll_fn(|cx| match rows.poll_next(cx, self.conn) {
                Poll::Ready(Ok(_)) => Poll::Ready(Ok(RelayStep::Done)),
                Poll::Ready(Err(error)) => Poll::Ready(Err(self.failed(error))),
                Poll::Pending => self.poll_interruption(cx),
            });
            match step.await? {
                RelayStep::KillQuery => self.kill_query(&pool.login).await?,
                _ => return Ok(rows.end().is_none()),
            }
        }
    }

    /// Starts the result, or checks that a later part has the columns of the first.
    fn begin_rows(&mut self, columns: &[ResultColumn]) -> Result<(), RelayError> {
        self.end.has_columns = true;
        for column in columns {
            put_lenenc_bytes(&mut self.end.columns, column.name.as_bytes());
        }
        let options = &self.options;
        match options.columns.as_deref() {
            None => options.sink.begin(self.io, columns, options.status(0)),
            Some(first) if first == self.end.columns => {}
            Some(_) => return Err(self.column_mismatch()),
        }
        Ok(())
    }
}
