//! MARIADB_CLIENT_CACHE_METADATA: a byte after the column count says whether column definitions follow. They
//! are omitted if the client has cached them for the same prepared statement.
//!
//! Responses are built without this capability and rewritten as they are sent. Source: MariaDB "Result Set
//! Packets", and `should_send_column_info` in its protocol.cc.

use crate::framer::{Control, Expect, Framer, Step};
use crate::packet::{HEADER_LEN, Header, put_packet_with};
use crate::read::{Malformed, Reader};
use std::cell::RefCell;
use std::rc::Rc;

/// Maximum size of the cached definitions of one statement; larger ones are sent every time.
const CACHED_BYTES_MAX: usize = 16 * 1024;
/// Position of the sequence number in a packet header.
const SEQUENCE_OFFSET: usize = 3;

/// The column definitions that a client has cached for a prepared statement; empty if unknown.
#[derive(Debug, Clone, Default)]
pub struct SentColumns(Rc<RefCell<Vec<Vec<u8>>>>);

impl SentColumns {
    /// Starts with the definitions from the COM_STMT_PREPARE response.
    pub fn new(definitions: &[Vec<u8>]) -> Self {
        let this = Self::default();
        if definitions.iter().map(Vec::len).sum::<usize>() <= CACHED_BYTES_MAX {
            this.0.replace(definitions.to_vec());
        }
        this
    }

    /// Clears the cache, because the client may receive definitions that are not tracked here.
    pub fn forget(&self) {
        self.0.take();
    }
}

/// Rewrites the responses to one client, omitting cached column definitions.
#[derive(Debug, Default)]
pub struct ColumnsFilter {
    /// Parses a response that may contain result sets. Other responses pass through unchanged.
    framer: Option<Framer>,
    /// Cached definitions of the statement being executed.
    sent: Option<SentColumns>,
    /// Buffered input: an incomplete packet or incomplete definitions.
    pending: Vec<u8>,
}

/// Result of scanning the column definitions at the start of a buffer.
enum Definitions {
    /// More input is needed.
    Incomplete,
    /// The definitions are complete and have this length in bytes.
    Complete(usize),
    /// The definitions are too large to cache, or end with an error.
    Uncacheable,
}

impl ColumnsFilter {
    /// Declares that the next response contains no result set.
    pub fn expect_no_results(&mut self) {
        self.framer = None;
        self.sent = None;
        self.pending = Vec::new();
    }

    /// Declares that the next response may contain result sets. `sent` belongs to the prepared statement
    /// being executed.
    pub fn expect_results(&mut self, deprecate_eof: bool, sent: Option<SentColumns>) {
        // A cursor response ends where the rows would begin, which needs no special handling.
        self.framer = Some(Framer::new(Expect::Result, deprecate_eof));
        self.sent = sent;
    }

    /// Consumes all of `bytes` and appends to `out` whatever can be sent to the client so far.
    pub fn pass(&mut self, bytes: &mut Vec<u8>, out: &mut Vec<u8>) -> Result<(), Malformed> {
        if !self.pending.is_empty() {
            bytes.splice(..0, self.pending.drain(..));
        }
        let consumed = self.rewrite(bytes, out)?;
        self.pending.extend_from_slice(&bytes[consumed..]);
        bytes.clear();
        Ok(())
    }

    fn rewrite(&mut self, bytes: &mut [u8], out: &mut Vec<u8>) -> Result<usize, Malformed> {
        let mut at = 0;
        while let Some(framer) = self.framer.as_mut().filter(|f| !f.is_done()) {
            let rest = &mut bytes[at..];
            let consumed = if framer.is_at_result() && begins_columns(rest) {
                forward_columns(framer, self.sent.as_ref(), rest, out)?
            } else {
                forward_packets(framer, rest, out)?
            };
            if consumed == 0 {
                return Ok(at);
            }
            at += consumed;
        }
        out.extend_from_slice(&bytes[at..]);
        Ok(bytes.len())
    }
}

/// True if the packet is a column count rather than OK, LOCAL INFILE, EOF or ERR.
fn begins_columns(bytes: &[u8]) -> bool {
    let first = bytes.get(HEADER_LEN);
    first.is_some_and(|b| !matches!(b, 0 | 0xfb | 0xfe | 0xff))
}

/// Forwards packets that do not start a result set; returns the number of bytes consumed.
fn forward_packets(
    framer: &mut Framer,
    bytes: &mut [u8],
    out: &mut Vec<u8>,
) -> Result<usize, Malformed> {
    let consumed = match framer.step(bytes)? {
        Step::Need => 0,
        Step::Control(Control::Infile, n) => {
            framer.file_sent();
            n
        }
        Step::Pass(n) | Step::Control(_, n) => n,
    };
    out.extend_from_slice(&bytes[..consumed]);
    Ok(consumed)
}

/// Forwards the column count, and consumes the definitions too if they are omitted; returns the number of
/// bytes consumed.
fn forward_columns(
    framer: &mut Framer,
    sent: Option<&SentColumns>,
    bytes: &mut [u8],
    out: &mut Vec<u8>,
) -> Result<usize, Malformed> {
    let Some(count) = payloads(bytes).next() else {
        return Ok(0);
    };
    let mut consumed = HEADER_LEN + count.len();
    let mut sends_definitions = true;
    if let Some(sent) = sent {
        let following = &bytes[consumed..];
        match scan_definitions(following, Reader::new(count).lenenc("column count")?) {
            // With multiple result sets, clients differ in which definitions they cache.
            _ if framer.has_columns => sent.forget(),
            Definitions::Incomplete => return Ok(0),
            Definitions::Uncacheable => sent.forget(),
            Definitions::Complete(len) => {
                let mut cached = sent.0.borrow_mut();
                sends_definitions =
                    !payloads(&following[..len]).eq(cached.iter().map(Vec::as_slice));
                if sends_definitions {
                    *cached = payloads(&following[..len]).map(<[u8]>::to_vec).collect()
                } else {
                    consumed += len
                }
            }
        }
    }
    let at = out.len();
    let mut seq = 0;
    put_packet_with(out, &mut seq, |b| {
        b.extend_from_slice(count);
        b.push(u8::from(sends_definitions));
    });
    if framer.step(&mut bytes[..consumed])? != Step::Pass(consumed) {
        return Err(Malformed("column definitions"));
    }
    // Use the framer's sequence number, which accounts for packets omitted earlier.
    out[at + SEQUENCE_OFFSET] = bytes[SEQUENCE_OFFSET];
    if !sends_definitions {
        framer.renumber_from(bytes[SEQUENCE_OFFSET].wrapping_add(1));
    }
    Ok(consumed)
}

fn scan_definitions(bytes: &[u8], count: u64) -> Definitions {
    let mut packets = payloads(bytes);
    let mut len = 0;
    for _ in 0..count {
        match packets.next() {
            Some([0xff, ..]) => return Definitions::Uncacheable,
            Some(payload) => len += HEADER_LEN + payload.len(),
            None => return Definitions::Incomplete,
        }
        if len > CACHED_BYTES_MAX {
            return Definitions::Uncacheable;
        }
    }
    Definitions::Complete(len)
}

/// Iterates over the payloads of the complete packets at the start of `bytes`.
fn payloads(mut bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let (packet, rest) = bytes.split_at_checked(HEADER_LEN + Header::parse(bytes)?.len)?;
        bytes = rest;
        Some(&packet[HEADER_LEN..])
    })
}

#[cfg(test)]
mod tests;
