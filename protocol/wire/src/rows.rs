//! Incremental row-by-row reader for one result set. Rows stay encoded until a cell is accessed.

use crate::column::ResultColumn;
use crate::packet::{NextPayload, PacketError, next_payload};
use crate::read::{Malformed, Reader};
use crate::reply::{ErrPacket, OkPacket, decode_eof};
use std::ops::Range;

/// Warning count and status from the packet that ends a result set.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RowsEnd {
    /// Warning count.
    pub warnings: u16,
    /// SERVER_STATUS_* flags.
    pub status: u16,
}

/// A row's payload.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RowBytes {
    /// A range of the input buffer.
    At(Range<usize>),
    /// Reassembled from several 16 MiB packets.
    Joined(Vec<u8>),
}

/// The next item of a response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RowEvent {
    /// More input is needed. The number is a hint: the minimum total buffer length.
    Need(usize),
    /// All column definitions have been read.
    Columns,
    /// A row.
    Row(RowBytes),
    /// End of the rows.
    End(RowsEnd),
    /// There is no result set.
    Ok(OkPacket),
    /// The statement failed, possibly after some rows.
    Err(ErrPacket),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    Head,
    Columns { left: u64 },
    ColumnsEof,
    Rows,
    Done,
}

/// Reads one response to COM_QUERY or COM_STMT_EXECUTE.
#[derive(Debug)]
pub struct RowReader {
    state: State,
    deprecate_eof: bool,
    seq: u8,
    row_bytes_max: usize,
    /// The columns, once [`RowEvent::Columns`] was seen.
    pub columns: Vec<ResultColumn>,
}

impl RowReader {
    /// Creates a reader at the start of a response. A row longer than `row_bytes_max` is an error.
    pub fn new(deprecate_eof: bool, row_bytes_max: usize) -> Self {
        Self {
            state: State::Head,
            deprecate_eof,
            seq: 1,
            row_bytes_max,
            columns: Vec::new(),
        }
    }

    /// Sets the sequence number of the first packet, which defaults to 1.
    pub fn numbered_from(self, seq: u8) -> Self {
        Self { seq, ..self }
    }

    /// True once the end, OK or ERR was seen.
    pub fn is_done(&self) -> bool {
        self.state == State::Done
    }

    /// Returns the next event and the number of bytes consumed from `buf`.
    pub fn step(&mut self, buf: &[u8]) -> Result<(RowEvent, usize), Malformed> {
        let mut at = 0;
        loop {
            let rest = buf.get(at..).unwrap_or_default();
            let (bytes, consumed, seq) = match next_payload(rest, self.seq, self.row_bytes_max) {
                Ok(NextPayload::Need(n)) => return Ok((RowEvent::Need(at + n), at)),
                Ok(NextPayload::Whole {
                    payload,
                    consumed,
                    seq,
                }) => {
                    let range = at + payload.start..at + payload.end;
                    (RowBytes::At(range), consumed, seq)
                }
                Ok(NextPayload::Joined {
                    payload,
                    consumed,
                    seq,
                }) => (RowBytes::Joined(payload), consumed, seq),
                Err(PacketError::OutOfOrder { .. }) => {
                    return Err(Malformed("response packets out of order"));
                }
                Err(PacketError::TooLarge { .. }) => {
                    return Err(Malformed("row exceeds the size limit"));
                }
            };
            self.seq = seq.wrapping_add(1);
            at += consumed;
            let item = {
                let payload = match &bytes {
                    RowBytes::At(range) => buf.get(range.clone()).unwrap_or_default(),
                    RowBytes::Joined(payload) => payload,
                };
                self.packet(payload)?
            };
            match item {
                Packet::NoEvent => {}
                Packet::Row => return Ok((RowEvent::Row(bytes), at)),
                Packet::RowEvent(item) => return Ok((item, at)),
            }
        }
    }

    fn packet(&mut self, payload: &[u8]) -> Result<Packet, Malformed> {
        let first = *payload
            .first()
            .ok_or(Malformed("empty packet in response"))?;
        if first == 0xff {
            self.state = State::Done;
            return Ok(Packet::RowEvent(RowEvent::Err(ErrPacket::decode(payload)?)));
        }
        match self.state {
            State::Head => self.head(first, payload),
            State::Columns { left } => {
                self.columns.push(ResultColumn::decode(payload)?);
                self.state = match left {
                    0 | 1 if self.deprecate_eof => State::Rows,
                    0 | 1 => State::ColumnsEof,
                    n => State::Columns { left: n - 1 },
                };
                Ok(match self.state {
                    State::Rows => Packet::RowEvent(RowEvent::Columns),
                    _ => Packet::NoEvent,
                })
            }
            State::ColumnsEof => {
                decode_eof(payload)?;
                self.state = State::Rows;
                Ok(Packet::RowEvent(RowEvent::Columns))
            }
            State::Rows => self.row(first, payload),
            State::Done => Err(Malformed("packet after the end of the response")),
        }
    }

    fn head(&mut self, first: u8, payload: &[u8]) -> Result<Packet, Malformed> {
        match first {
            0x00 => {
                self.state = State::Done;
                Ok(Packet::RowEvent(RowEvent::Ok(OkPacket::decode(payload)?)))
            }
            0xfb => Err(Malformed("unexpected LOCAL INFILE request")),
            _ => {
                let left = Reader::new(payload).lenenc("column count")?;
                if left == 0 {
                    return Err(Malformed("column count of 0"));
                }
                self.state = State::Columns { left };
                Ok(Packet::NoEvent)
            }
        }
    }

    fn row(&mut self, first: u8, payload: &[u8]) -> Result<Packet, Malformed> {
        let short = payload.len() < 9;
        let ends =
            first == 0xfe && (short || self.deprecate_eof && payload.len() < crate::MAX_PAYLOAD);
        if !ends {
            return Ok(Packet::Row);
        }
        self.state = State::Done;
        let (warnings, status) = match payload.len() {
            5 => decode_eof(payload)?,
            _ => {
                let ok = OkPacket::decode(payload)?;
                (ok.warnings, ok.status)
            }
        };
        Ok(Packet::RowEvent(RowEvent::End(RowsEnd {
            warnings,
            status,
        })))
    }
}

enum Packet {
    NoEvent,
    Row,
    RowEvent(RowEvent),
}

#[cfg(test)]
mod tests;
