//! Tracks the packet structure of a server response without decoding rows.
//!
//! The relay feeds in the bytes received so far. The framer reports how many can be forwarded unchanged, and
//! where the control packets are (OK, ERR, end of columns or rows). It can rewrite sequence numbers, for
//! responses that are combined from several. It buffers nothing: the caller passes unconsumed bytes again,
//! with more appended.

use crate::caps::*;
use crate::packet::{HEADER_LEN, Header, MAX_PAYLOAD};
use crate::read::{Malformed, Reader};
use crate::reply::{OkPacket, decode_eof};

/// The kind of response that a command produces.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Expect {
    /// OK, ERR, LOCAL INFILE request or result sets (COM_QUERY, COM_STMT_EXECUTE, COM_PING, ...).
    Result,
    /// Like `Result`, for a COM_STMT_EXECUTE that requests a cursor. (Other responses may carry the cursor
    /// flag too, if a procedure has its own cursor open while it sends rows.)
    Cursor,
    /// The response to COM_STMT_PREPARE.
    Prepare,
    /// Rows without preceding column definitions (COM_STMT_FETCH).
    Rows,
    /// Column definitions up to EOF (COM_FIELD_LIST).
    Columns,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    First,
    Columns { left: u64 },
    ColumnsEof,
    Rows,
    FieldList,
    PrepareFirst,
    PrepareDefs(Definitions),
    Infile,
    Done,
}

/// Definitions remaining in a COM_STMT_PREPARE response. Either count may be any 16-bit value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Definitions {
    params: u16,
    columns: u16,
    /// A list has just ended, and its EOF packet is next.
    eof_due: bool,
}

impl Definitions {
    fn is_none(self) -> bool {
        self.params == 0 && self.columns == 0 && !self.eof_due
    }

    /// The state after one more packet.
    fn without_one(mut self, deprecate_eof: bool) -> Self {
        if self.eof_due {
            self.eof_due = false;
            return self;
        }
        let list = match self.params {
            0 => &mut self.columns,
            _ => &mut self.params,
        };
        *list = list.saturating_sub(1);
        self.eof_due = *list == 0 && !deprecate_eof;
        self
    }
}

/// A control packet, which changes the state of the response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Control {
    /// OK instead of a result set.
    Ok,
    /// ERR, which ends the response.
    Err,
    /// EOF between columns and rows.
    ColumnsEnd,
    /// The end of a result set's rows.
    RowsEnd,
    /// LOCAL INFILE request.
    Infile,
    /// COM_STMT_PREPARE_OK.
    PrepareOk,
}

/// What the caller must do with the start of the buffer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// Forward this many bytes.
    Pass(usize),
    /// A complete packet of this many bytes (header included).
    Control(Control, usize),
    /// More bytes are needed.
    Need,
}

/// State machine for one response.
#[derive(Debug, Clone)]
pub struct Framer {
    state: State,
    deprecate_eof: bool,
    /// The response may open a cursor and then has no rows.
    cursor: bool,
    /// Remaining payload bytes of the packet being forwarded.
    skip: usize,
    /// The payload being forwarded continues in the next packet.
    continued: bool,
    renumber: Option<u8>,
    next_seq: u8,
    /// Stop once between the columns and the rows.
    pause_at_rows: bool,
    /// Flags of the last OK or EOF packet.
    pub status: u16,
    /// Warning count of the last OK or EOF packet.
    pub warnings: u16,
    /// Row count of the current or last result set.
    pub rows: u64,
    /// True once any result set's columns were seen.
    pub has_columns: bool,
}

impl Framer {
    /// Creates a framer at the start of a response.
    pub fn new(expect: Expect, deprecate_eof: bool) -> Self {
        let state = match expect {
            Expect::Result | Expect::Cursor => State::First,
            Expect::Prepare => State::PrepareFirst,
            Expect::Rows => State::Rows,
            Expect::Columns => State::FieldList,
        };
        Self {
            state,
            deprecate_eof,
            cursor: expect == Expect::Cursor,
            skip: 0,
            continued: false,
            renumber: None,
            next_seq: 1,
            pause_at_rows: false,
            status: 0,
            warnings: 0,
            rows: 0,
            has_columns: false,
        }
    }

    /// Rewrites the sequence numbers of subsequent packets, starting at `seq`.
    pub fn renumber_from(&mut self, seq: u8) {
        self.renumber = Some(seq);
    }

    /// Prevents a step from covering both the last column and the first row, so that the caller can omit
    /// either.
    pub fn pause_at_rows(&mut self) {
        self.pause_at_rows = true;
    }

    /// True after the column definitions. Exact only with [`Self::pause_at_rows`].
    pub fn is_in_rows(&self) -> bool {
        matches!(self.state, State::Rows | State::Done) && !self.pause_at_rows
    }

    /// True if the next packet is the first of a result.
    pub(crate) fn is_at_result(&self) -> bool {
        self.state == State::First && !self.is_inside_packet()
    }

    /// True if the bytes forwarded so far end inside a packet.
    pub fn is_inside_packet(&self) -> bool {
        self.skip > 0 || self.continued
    }

    /// The sequence number of the next packet.
    pub fn next_seq(&self) -> u8 {
        self.renumber.unwrap_or(self.next_seq)
    }

    /// True once the last byte of the response, including all its result sets, has been consumed.
    pub fn is_done(&self) -> bool {
        self.state == State::Done && !self.is_inside_packet()
    }

    /// True while the server waits for the client's file.
    pub fn wants_file(&self) -> bool {
        self.state == State::Infile
    }

    /// Records that the client's file was sent; an OK or ERR follows.
    pub fn file_sent(&mut self) {
        self.state = State::First;
    }

    fn number(&mut self, head: &mut [u8]) {
        if let Some(seq) = self.renumber {
            head[3] = seq;
            self.renumber = Some(seq.wrapping_add(1));
        }
        self.next_seq = head[3].wrapping_add(1);
    }

    /// Examines `buf`, which must start where the previous step ended.
    pub fn step(&mut self, buf: &mut [u8]) -> Result<Step, Malformed> {
        let mut at = 0;
        loop {
            let take = self.skip.min(buf.len() - at);
            self.skip -= take;
            at += take;
            let stop = if at > 0 { Step::Pass(at) } else { Step::Need };
            if self.skip > 0 || self.state == State::Done && !self.continued {
                return Ok(stop);
            }
            if self.pause_at_rows && self.state == State::Rows && !self.continued {
                self.pause_at_rows = false;
                return Ok(Step::Pass(at));
            }
            let Some(head) = Header::parse(&buf[at..]) else {
                return Ok(stop);
            };
            if self.continued {
                self.number(&mut buf[at..]);
                self.begin(head.len);
                at += HEADER_LEN;
                continue;
            }
            // The byte after an empty packet belongs to the next packet.
            let first = match head.len {
                0 => None,
                _ => match buf.get(at + HEADER_LEN) {
                    Some(first) => Some(*first),
                    None => return Ok(stop),
                },
            };
            let Some(control) = self.classify(head, first)? else {
                if self.state == State::First && !self.open_result(&buf[at..], head)? {
                    return Ok(stop);
                }
                self.number(&mut buf[at..]);
                self.begin(head.len);
                at += HEADER_LEN;
                continue;
            };
            if at > 0 {
                return Ok(Step::Pass(at));
            }
            let end = HEADER_LEN + head.len;
            if buf.len() < end {
                return Ok(Step::Need);
            }
            self.number(buf);
            self.apply(control, &buf[HEADER_LEN..end])?;
            return Ok(Step::Control(control, end));
        }
    }

    fn begin(&mut self, len: usize) {
        self.skip = len;
        self.continued = len == MAX_PAYLOAD;
    }

    /// Returns the control packet type. For a data packet, advances the state and returns `None`.
    fn classify(&mut self, head: Header, first: Option<u8>) -> Result<Option<Control>, Malformed> {
        let first = first.ok_or(Malformed("empty packet in response"))?;
        if first == 0xff && self.state != State::Done {
            return Ok(Some(Control::Err));
        }
        let eof = first == 0xfe && head.len < 9;
        Ok(match self.state {
            State::First => match first {
                0x00 => Some(Control::Ok),
                0xfb => Some(Control::Infile),
                0xfe if head.len < 9 => Some(Control::RowsEnd),
                _ => None,
            },
            State::Columns { left } => {
                self.state = match left {
                    0 | 1 if self.deprecate_eof => State::Rows,
                    0 | 1 => State::ColumnsEof,
                    n => State::Columns { left: n - 1 },
                };
                None
            }
            State::ColumnsEof if eof => Some(Control::ColumnsEnd),
            State::ColumnsEof => return Err(Malformed("missing EOF after column definitions")),
            State::Rows if eof || first == 0xfe && self.deprecate_eof && head.len < MAX_PAYLOAD => {
                Some(Control::RowsEnd)
            }
            State::Rows => {
                self.rows += 1;
                None
            }
            State::FieldList if eof => Some(Control::RowsEnd),
            State::FieldList => None,
            State::PrepareFirst => Some(Control::PrepareOk),
            State::PrepareDefs(left) => {
                if left.eof_due && !eof {
                    return Err(Malformed("missing EOF after definitions"));
                }
                self.state = match left.without_one(self.deprecate_eof) {
                    left if left.is_none() => State::Done,
                    left => State::PrepareDefs(left),
                };
                None
            }
            State::Infile | State::Done => {
                return Err(Malformed("packet after the end of the response"));
            }
        })
    }

    /// Reads the column count; false if its packet is incomplete.
    fn open_result(&mut self, buf: &[u8], head: Header) -> Result<bool, Malformed> {
        let Some(payload) = buf.get(HEADER_LEN..HEADER_LEN + head.len) else {
            return Ok(false);
        };
        let left = Reader::new(payload).lenenc("column count")?;
        if left == 0 {
            return Err(Malformed("column count of 0"));
        }
        self.rows = 0;
        self.has_columns = true;
        self.state = State::Columns { left };
        Ok(true)
    }

    fn apply(&mut self, control: Control, payload: &[u8]) -> Result<(), Malformed> {
        match control {
            Control::Err => self.state = State::Done,
            Control::Infile => self.state = State::Infile,
            Control::PrepareOk => {
                let ok = crate::command::prepare::PrepareOk::decode(payload)?;
                let left = Definitions {
                    params: ok.params,
                    columns: ok.columns,
                    eof_due: false,
                };
                self.state = if left.is_none() {
                    State::Done
                } else {
                    State::PrepareDefs(left)
                };
            }
            Control::ColumnsEnd => {
                let (_, status) = decode_eof(payload)?;
                self.pause_at_rows = false;
                let cursor = self.cursor && status & SERVER_STATUS_CURSOR_EXISTS != 0;
                self.state = if cursor {
                    self.after(status)
                } else {
                    State::Rows
                };
                self.status = status;
            }
            Control::RowsEnd if payload.len() == 5 => {
                (self.warnings, self.status) = decode_eof(payload)?;
                self.state = self.after(self.status);
            }
            Control::Ok | Control::RowsEnd => {
                let ok = OkPacket::decode(payload)?;
                self.warnings = ok.warnings;
                self.status = ok.status;
                self.state = self.after(ok.status);
            }
        }
        Ok(())
    }

    fn after(&self, status: u16) -> State {
        match status & SERVER_MORE_RESULTS_EXISTS {
            0 => State::Done,
            _ => State::First,
        }
    }
}

#[cfg(test)]
mod tests;
