//! Splits a binlog into events, and the events into transactions.

use super::head::GTID_FLAGS_OFFSET;
use super::{BinlogGtid, CHECKSUM_LEN, EventContent, EventHead, HEADER_LEN, SUPPRESS_USE};
use crate::read::{Malformed, Reader};

/// The first bytes of a binlog file.
pub const MAGIC: &[u8] = b"\xfebin";
/// Flag of MariaDB's GTID event: an XA branch that is prepared.
const PREPARED_XA: u8 = 64;

/// A logged statement.
#[derive(Debug, Clone, Copy)]
pub struct LoggedStatement<'e> {
    /// The start time in Unix seconds.
    pub started_s: u32,
    /// True if the statement failed on the source after it had changed something.
    pub has_failed: bool,
    /// The encoded session variables.
    pub status: &'e [u8],
    /// The default database; empty if none is needed.
    pub database: &'e [u8],
    /// The SQL text.
    pub text: &'e [u8],
}

/// What an event means for a replay.
#[derive(Debug, Clone)]
pub enum Meaning<'e> {
    /// Describes the format of the events that follow.
    Format,
    /// Starts a transaction. True if it is known to be an XA branch.
    Start(BinlogGtid, bool),
    /// The transaction is an XA branch.
    XaStart,
    /// Maps a table id for the row events that follow.
    TableMap,
    /// Changed rows.
    Rows,
    /// Session variables for the next statement, as assignments.
    Assignments(String),
    /// Any statement that neither starts nor ends a transaction by itself.
    Statement(LoggedStatement<'e>),
    /// True if the transaction has changed only transactional tables.
    Commit(bool),
    /// The transaction is rolled back.
    Rollback,
    /// The XA branch with this XID, in lower case, is prepared.
    Prepare(Vec<u8>),
    /// The prepared branch with this XID is committed (true) or rolled back.
    Resolve(Vec<u8>, bool),
    /// A part of a transaction that changes nothing.
    Marker,
    /// A heartbeat, a rotation, or another event that belongs to no transaction.
    Other,
}

/// Why a binlog cannot be replayed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Unreplayable {
    /// An event cannot be decoded.
    #[error("a binlog event is malformed ({0})")]
    Malformed(&'static str),
    /// An event does not say which rows have changed.
    #[error("the binlog has {0}")]
    Event(&'static str),
}

impl From<Malformed> for Unreplayable {
    fn from(error: Malformed) -> Self {
        Self::Malformed(error.0)
    }
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Position {
    #[default]
    Between,
    /// The transaction ends with its first statement, unless that is BEGIN.
    Started,
    Inside,
}

/// Reads the events of one binlog, in order.
#[derive(Debug, Default)]
pub struct EventReader {
    /// True if the events of the current file end with a checksum.
    pub checksummed: bool,
    position: Position,
}

/// Removes the first event from `events`; `None` if there is no complete one.
pub fn take<'e>(events: &mut &'e [u8]) -> Option<&'e [u8]> {
    let (event, rest) = events.split_at(EventHead::of_whole(events)?.length);
    *events = rest;
    Some(event)
}

impl EventReader {
    /// Returns true unless a transaction has started and not ended.
    pub fn is_between_transactions(&self) -> bool {
        self.position == Position::Between
    }

    /// Consumes the next event.
    pub fn read<'e>(&mut self, event: &'e [u8]) -> Result<Meaning<'e>, Unreplayable> {
        let head = EventHead::read(event)?;
        let kind = head.kind;
        let decoded = || super::event(event, self.checksummed).map(|event| event.content);
        let body = event.get(HEADER_LEN..).unwrap_or_default();
        let meaning = match kind {
            15 => {
                // The algorithm precedes the checksum's place, which this event always has.
                self.checksummed = event.iter().nth_back(CHECKSUM_LEN) == Some(&1);
                Meaning::Format
            }
            33 | 162 => {
                let EventContent::Gtid(gtid) = decoded()? else {
                    return Err(Malformed("GTID").into());
                };
                let flags = event.get(GTID_FLAGS_OFFSET).filter(|_| kind == 162);
                self.position = if head.begins_rows {
                    Position::Inside
                } else {
                    Position::Started
                };
                Meaning::Start(gtid, flags.is_some_and(|flags| flags & PREPARED_XA != 0))
            }
            2 => self.read_statement(event)?,
            5 | 13 => Meaning::Assignments(assignments(kind, Reader::new(body))?),
            16 => Meaning::Commit(true),
            38 => match decoded()? {
                EventContent::Prepared(xid) => Meaning::Prepare(xid.to_ascii_lowercase()),
                _ => Meaning::Commit(true),
            },
            19 => Meaning::TableMap,
            23..=25 | 30..=32 | 39 => Meaning::Rows,
            14 | 17 | 18 => {
                return Err(Unreplayable::Event(
                    "a change that was not logged in ROW format",
                ));
            }
            26 => {
                return Err(Unreplayable::Event(
                    "an incident event, which marks lost changes",
                ));
            }
            34 | 42 => {
                return Err(Unreplayable::Event(
                    "a transaction whose GTID is anonymous or tagged",
                ));
            }
            40 | 165..=171 => return Err(Unreplayable::Event("compressed events")),
            _ => Meaning::Other,
        };
        let ends = match meaning {
            Meaning::Commit(_) | Meaning::Rollback | Meaning::Prepare(_) | Meaning::Resolve(..) => {
                true
            }
            Meaning::Statement(_) => self.position == Position::Started,
            _ => false,
        };
        if ends {
            self.position = Position::Between;
        }
        Ok(meaning)
    }

    fn read_statement<'e>(&mut self, event: &'e [u8]) -> Result<Meaning<'e>, Malformed> {
        let end = event
            .len()
            .saturating_sub(if self.checksummed { CHECKSUM_LEN } else { 0 });
        let mut r = Reader::new(&event[..end]);
        let head = EventHead::read(r.bytes(HEADER_LEN, "event header")?)?;
        r.bytes(8, "thread id and duration")?;
        let database = r.u8("database name length")?;
        let has_failed = r.u16("error code")? != 0;
        let status = r.u16("status variables length")?;
        let status = r.bytes(status.into(), "status")?;
        let database = r.bytes(database.into(), "database")?;
        r.u8("database name terminator")?;
        let text = r.rest();
        let xid = |verb: &[u8]| text.strip_prefix(verb).map(<[u8]>::to_ascii_lowercase);
        Ok(if text == b"BEGIN" {
            self.position = Position::Inside;
            Meaning::Marker
        } else if text.starts_with(b"XA START ") {
            self.position = Position::Inside;
            Meaning::XaStart
        } else if text.starts_with(b"XA END ") {
            Meaning::Marker
        } else if text == b"COMMIT" {
            Meaning::Commit(false)
        } else if text == b"ROLLBACK" {
            Meaning::Rollback
        } else if let Some(xid) = xid(b"XA COMMIT ") {
            Meaning::Resolve(xid, true)
        } else if let Some(xid) = xid(b"XA ROLLBACK ") {
            Meaning::Resolve(xid, false)
        } else {
            Meaning::Statement(LoggedStatement {
                started_s: head.written_s,
                has_failed,
                status,
                database: if head.flags & SUPPRESS_USE == 0 {
                    database
                } else {
                    b""
                },
                text,
            })
        })
    }
}

/// Decodes an Intvar (5) or Rand event.
fn assignments(kind: u8, mut reader: Reader<'_>) -> Result<String, Malformed> {
    if kind != 5 {
        return Ok(format!(
            "rand_seed1 = {}, rand_seed2 = {}",
            reader.u64("seed")?,
            reader.u64("seed")?
        ));
    }
    let name = if reader.u8("variable")? == 1 {
        "last_insert_id"
    } else {
        "insert_id"
    };
    Ok(format!("{name} = {}", reader.u64("value")?))
}
