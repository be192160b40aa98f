//! MARIADB_CLIENT_CACHE_METADATA: the count of a result's columns has a byte behind it that says whether
//! their definitions follow, and they do not where the client has them from the same prepared statement.
//!
//! Answers are made without it, and rewritten on their way out. Source: MariaDB "Result Set Packets", and
//! `should_send_column_info` of its protocol.cc.

use crate::framer::{Control, Expect, Framer, Step};
use crate::packet::{HEADER_LEN, Header, put_packet_with};
use crate::read::{Malformed, Reader};
use std::cell::RefCell;
use std::rc::Rc;

/// Definitions of one statement that are kept; longer ones are sent each time.
const KEPT_BYTES_MAX: usize = 16 * 1024;

/// The definitions that a client has of a prepared statement's columns; none if that is not certain.
#[derive(Debug, Clone, Default)]
pub struct SentColumns(Rc<RefCell<Vec<Vec<u8>>>>);

impl SentColumns {
    /// Those of the answer to COM_STMT_PREPARE.
    pub fn new(definitions: &[Vec<u8>]) -> Self {
        let this = Self::default();
        if definitions.iter().map(Vec::len).sum::<usize>() <= KEPT_BYTES_MAX {
            this.0.replace(definitions.to_vec());
        }
        this
    }

    /// The client may get others that are not looked at.
    pub fn forget(&self) {
        self.0.take();
    }
}

/// Rewrites the answers to one client.
#[derive(Debug, Default)]
pub struct ColumnsFilter {
    /// Follows an answer that may have results; others pass as they are.
    framer: Option<Framer>,
    /// Of the statement that is executed.
    sent: Option<SentColumns>,
    /// What could not be judged yet: a part of a packet, or of the definitions.
    held: Vec<u8>,
}

/// The definitions at the front of some bytes.
enum Definitions {
    /// More must come.
    Need,
    /// All of them are so many bytes.
    Whole(usize),
    /// They are too long to be kept, or end with an error.
    NotKept,
}

impl ColumnsFilter {
    /// The next answer has no results.
    pub fn expect_other(&mut self) {
        (self.framer, self.sent) = (None, None);
        self.held = Vec::new();
    }

    /// The next answer may have results; `sent` is of the prepared statement that it is to.
    pub fn expect_results(&mut self, deprecate_eof: bool, sent: Option<SentColumns>) {
        // A cursor's answer ends where rows would begin, which needs no notice.
        self.framer = Some(Framer::new(Expect::Result, deprecate_eof));
        self.sent = sent;
    }

    /// Takes all `bytes`, and appends to `out` what the client gets of them so far.
    pub fn pass(&mut self, bytes: &mut Vec<u8>, out: &mut Vec<u8>) -> Result<(), Malformed> {
        if !self.held.is_empty() {
            bytes.splice(..0, self.held.drain(..));
        }
        let taken = self.rewrite(bytes, out)?;
        self.held.extend_from_slice(&bytes[taken..]);
        bytes.clear();
        Ok(())
    }

    fn rewrite(&mut self, bytes: &mut [u8], out: &mut Vec<u8>) -> Result<usize, Malformed> {
        let mut at = 0;
        while let Some(framer) = self.framer.as_mut().filter(|f| !f.is_done()) {
            let rest = &mut bytes[at..];
            let taken = match framer.is_at_result() && begins_columns(rest) {
                true => columns(framer, self.sent.as_ref(), rest, out)?,
                false => step(framer, rest, out)?,
            };
            if taken == 0 {
                return Ok(at);
            }
            at += taken;
        }
        out.extend_from_slice(&bytes[at..]);
        Ok(bytes.len())
    }
}

/// True for a count of columns: no OK, request for a file, EOF or ERR.
fn begins_columns(bytes: &[u8]) -> bool {
    let first = bytes.get(HEADER_LEN);
    first.is_some_and(|b| !matches!(b, 0 | 0xfb | 0xfe | 0xff))
}

/// Passes what is no beginning of a result; returns how many bytes that was.
fn step(framer: &mut Framer, bytes: &mut [u8], out: &mut Vec<u8>) -> Result<usize, Malformed> {
    let taken = match framer.step(bytes)? {
        Step::Need => 0,
        Step::Control(Control::Infile, n) => {
            framer.file_sent();
            n
        }
        Step::Pass(n) | Step::Control(_, n) => n,
    };
    out.extend_from_slice(&bytes[..taken]);
    Ok(taken)
}

/// Passes the count of columns, and takes the definitions too if they are left out; returns how many bytes
/// it took.
fn columns(
    framer: &mut Framer,
    sent: Option<&SentColumns>,
    bytes: &mut [u8],
    out: &mut Vec<u8>,
) -> Result<usize, Malformed> {
    let Some(count) = payloads(bytes).next() else {
        return Ok(0);
    };
    let (mut taken, mut follow) = (HEADER_LEN + count.len(), true);
    if let Some(sent) = sent {
        let behind = &bytes[taken..];
        match definitions(behind, Reader::new(count).lenenc("column count")?) {
            // Of several results, clients differ in which one's they keep.
            _ if framer.has_columns => sent.forget(),
            Definitions::Need => return Ok(0),
            Definitions::NotKept => sent.forget(),
            Definitions::Whole(len) => {
                let mut known = sent.0.borrow_mut();
                follow = !payloads(&behind[..len]).eq(known.iter().map(Vec::as_slice));
                match follow {
                    true => *known = payloads(&behind[..len]).map(<[u8]>::to_vec).collect(),
                    false => taken += len,
                }
            }
        }
    }
    let (at, mut seq) = (out.len(), 0);
    put_packet_with(out, &mut seq, |b| {
        b.extend_from_slice(count);
        b.push(u8::from(follow));
    });
    if framer.step(&mut bytes[..taken])? != Step::Pass(taken) {
        return Err(Malformed("definitions of columns"));
    }
    // As the framer has numbered it, if packets were left out before.
    out[at + 3] = bytes[3];
    if !follow {
        framer.renumber_from(bytes[3].wrapping_add(1));
    }
    Ok(taken)
}

fn definitions(bytes: &[u8], count: u64) -> Definitions {
    let (mut each, mut len) = (payloads(bytes), 0);
    for _ in 0..count {
        match each.next() {
            Some([0xff, ..]) => return Definitions::NotKept,
            Some(payload) => len += HEADER_LEN + payload.len(),
            None => return Definitions::Need,
        }
        if len > KEPT_BYTES_MAX {
            return Definitions::NotKept;
        }
    }
    Definitions::Whole(len)
}

/// Those of the whole packets at the front.
fn payloads(mut bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let (packet, rest) = bytes.split_at_checked(HEADER_LEN + Header::parse(bytes)?.len)?;
        bytes = rest;
        Some(&packet[HEADER_LEN..])
    })
}

#[cfg(test)]
mod tests;
