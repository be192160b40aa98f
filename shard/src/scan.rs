//! Streams a result of any size to a callback, for the proxy's internal checks.

use crate::conn::{ServerConn, TextRow};
use crate::error::ShardError;
use std::future::poll_fn;
use wire::column::decode_text_row;
use wire::framer::{Control, Expect, Framer, Step};
use wire::packet::{HEADER_LEN, split_packet};
use wire::reply::ErrPacket;

impl ServerConn {
    /// Runs a SELECT and passes each row to `row`. An error from `row` aborts the scan and leaves the
    /// connection unusable.
    pub async fn scan<E: From<ShardError>>(
        &mut self,
        text: &str,
        mut row: impl FnMut(TextRow) -> Result<(), E>,
    ) -> Result<(), E> {
        self.put_query(text.as_bytes()).await?;
        let mut framer = Framer::new(Expect::Result, self.class.deprecate_eof);
        let mut bytes = Vec::new();
        let mut head = Head::default();
        poll_fn(|cx| self.poll_flush(cx)).await?;
        while !framer.is_done() {
            let step = framer.step(&mut self.carry);
            match step.map_err(|e| self.broken(e))? {
                Step::Pass(n) => {
                    bytes.extend(self.carry.drain(..n));
                    let mut at = 0;
                    while let Ok((_, payload, rest)) = split_packet(&bytes[at..]) {
                        at = bytes.len() - rest.len();
                        if let Some(n) = head.columns_of(payload).map_err(|e| self.broken(e))? {
                            row(decode_text_row(payload, n).map_err(|e| self.broken(e))?)?;
                        }
                    }
                    bytes.drain(..at);
                }
                Step::Control(control, n) => {
                    let packet: Vec<u8> = self.carry.drain(..n).collect();
                    if control == Control::Err {
                        self.note_possible_locks();
                        let err = ErrPacket::decode(&packet[HEADER_LEN..]);
                        let err = err.map_err(|e| self.broken(e))?;
                        return Err(self.server_error(err).into());
                    }
                }
                // Leave new data in `carry`, where the loop parses it.
                Step::Need => poll_fn(|cx| self.poll_read_with(cx, |_| (0, ()))).await?,
            }
        }
        Ok(())
    }
}

/// Tracks the packets before the rows: the column count, then the column definitions.
#[derive(Default)]
struct Head {
    columns: Option<usize>,
    seen: usize,
}

impl Head {
    /// Consumes a packet. Returns the column count if it is a row, or `None` if it is metadata.
    fn columns_of(&mut self, payload: &[u8]) -> Result<Option<usize>, wire::Malformed> {
        let Some(columns) = self.columns else {
            self.columns = Some(wire::Reader::new(payload).lenenc("column count")? as usize);
            return Ok(None);
        };
        if self.seen < columns {
            self.seen += 1;
            return Ok(None);
        }
        Ok(Some(columns))
    }
}
