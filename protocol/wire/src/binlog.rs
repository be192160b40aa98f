//! Events of a binary log, as far as one must read them to know which rows have changed.
//!
//! Sources: MySQL "Replication Protocol" and "Binary Log Event"; MariaDB "Replication Protocol" for its own
//! events. What rows were before or are afterwards is not read but for some of their columns: who wants to
//! know it asks the server.

mod decimal;
mod table_map;
mod values;

pub use decimal::Decimal;
pub use table_map::TableMap;
pub use values::FieldValue;

use crate::command::ClientCommand;
use crate::read::{Malformed, Reader};

/// Bytes of an event's header.
const HEADER_LEN: usize = 19;
/// Bytes of the checksum behind an event.
const CHECKSUM_LEN: usize = 4;
/// Bytes by which the event of LOAD DATA has a longer head than that of other statements.
const LOAD_HEAD_LEN: usize = 13;
/// The event is made for whoever reads, and stands in no file.
const ARTIFICIAL: u16 = 0x20;

mod kind {
    pub(super) const QUERY: u8 = 2;
    pub(super) const ROTATE: u8 = 4;
    pub(super) const XID: u8 = 16;
    /// LOAD DATA, where the log is not one of rows.
    pub(super) const EXECUTE_LOAD_QUERY: u8 = 18;
    pub(super) const TABLE_MAP: u8 = 19;
    pub(super) const INCIDENT: u8 = 26;
    pub(super) const XA_PREPARE: u8 = 38;
    /// Rows as version 1 writes them, and MariaDB: written, updated, deleted.
    pub(super) const ROWS_1: std::ops::RangeInclusive<u8> = 23..=25;
    /// Rows as version 2 writes them.
    pub(super) const ROWS_2: std::ops::RangeInclusive<u8> = 30..=32;
    /// MySQL: updates of a part of a JSON value.
    pub(super) const PARTIAL_UPDATE: u8 = 39;
    /// MySQL: a whole transaction, compressed.
    pub(super) const TRANSACTION_PAYLOAD: u8 = 40;
    /// MariaDB: compressed statements and rows.
    pub(super) const COMPRESSED: std::ops::RangeInclusive<u8> = 165..=171;
}

/// An event.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Event<'a> {
    /// Position behind it in its file, without what goes beyond 32 bits; `None` if it stands in none.
    pub next_position: Option<u32>,
    /// When it was written, in seconds since 1970.
    pub written_s: u32,
    /// What it says.
    pub content: Content<'a>,
}

/// What an event says.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Content<'a> {
    /// What follows stands in this file, from this position on.
    Rotate {
        /// The file.
        file: &'a [u8],
        /// The position.
        position: u64,
    },
    /// The table that a number means in the rows that follow.
    TableMap(TableMap),
    /// Rows that changed.
    Rows(Rows<'a>),
    /// MySQL: rows that changed, with parts of JSON values. They are not read.
    PartialUpdate {
        /// The number that a [`TableMap`] gave.
        table_id: u64,
    },
    /// A transaction is committed. MariaDB shows others as they are committed by a statement.
    Committed,
    /// The rows since the last transaction are those of a branch that is prepared.
    Prepared(Vec<u8>),
    /// A statement: of structure, or one that ends a transaction or a branch. Where the log is not one of
    /// rows, also one that changes some.
    Statement {
        /// The database that was current.
        database: &'a [u8],
        /// Its text.
        text: &'a [u8],
    },
    /// Changes that cannot be read: the log is compressed, or has a gap.
    Unreadable(&'static str),
    /// Nothing that says what changed.
    Other,
}

/// What has happened to rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RowChange {
    /// They are new.
    Insert,
    /// They are others: each comes as it was, and as it is.
    Update,
    /// They are gone.
    Delete,
}

/// Rows that changed, in one table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Rows<'a> {
    /// The number that a [`TableMap`] gave.
    pub table_id: u64,
    /// What has happened to them.
    pub change: RowChange,
    columns: usize,
    /// Columns that are there, in the row before and, of an update, in the row afterwards.
    images: Vec<&'a [u8]>,
    rows: &'a [u8],
}

/// Asks for a log from a position on, for as long as the connection lives.
pub fn put_dump(out: &mut Vec<u8>, server_id: u32, file: &[u8], position: u32) {
    let mut body = Vec::with_capacity(10 + file.len());
    body.extend_from_slice(&position.to_le_bytes());
    body.extend_from_slice(&0u16.to_le_bytes());
    body.extend_from_slice(&server_id.to_le_bytes());
    body.extend_from_slice(file);
    ClientCommand::BinlogDump.put(out, &[&body]);
}

/// Reads an event. With `checksummed` it has a checksum behind it, which TCP makes needless to compare.
pub fn event(bytes: &[u8], checksummed: bool) -> Result<Event<'_>, Malformed> {
    let end = bytes
        .len()
        .checked_sub(if checksummed { CHECKSUM_LEN } else { 0 });
    let end = end
        .filter(|end| *end >= HEADER_LEN)
        .ok_or(Malformed("event length"))?;
    let mut r = Reader::new(&bytes[..end]);
    let written_s = r.u32("timestamp")?;
    let kind = r.u8("event type")?;
    r.u32("server id")?;
    r.u32("event size")?;
    let next = r.u32("next position")?;
    let flags = r.u16("event flags")?;
    Ok(Event {
        next_position: (next != 0 && flags & ARTIFICIAL == 0).then_some(next),
        written_s,
        content: content(kind, r)?,
    })
}

fn content(kind: u8, mut r: Reader<'_>) -> Result<Content<'_>, Malformed> {
    Ok(match kind {
        kind::ROTATE => Content::Rotate {
            position: r.u64("position")?,
            file: r.rest(),
        },
        kind::TABLE_MAP => Content::TableMap(TableMap::read(r)?),
        kind::XID => Content::Committed,
        kind::QUERY => statement(r, 0)?,
        kind::EXECUTE_LOAD_QUERY => statement(r, LOAD_HEAD_LEN)?,
        kind::XA_PREPARE => {
            let one_phase = r.u8("one phase")? != 0;
            if one_phase {
                return Ok(Content::Committed);
            }
            Content::Prepared(xid(r)?)
        }
        kind::INCIDENT => Content::Unreadable("the server lost a part of its binary log"),
        kind::PARTIAL_UPDATE => Content::PartialUpdate {
            table_id: table_map::table_id(&mut r)?,
        },
        kind::TRANSACTION_PAYLOAD => Content::Unreadable("binlog_transaction_compression is on"),
        k if kind::COMPRESSED.contains(&k) => Content::Unreadable("log_bin_compress is on"),
        k if kind::ROWS_1.contains(&k) || kind::ROWS_2.contains(&k) => Content::Rows(rows(k, r)?),
        _ => Content::Other,
    })
}

fn statement(mut r: Reader<'_>, more_head: usize) -> Result<Content<'_>, Malformed> {
    r.u32("thread id")?;
    r.u32("seconds")?;
    let length = r.u8("length of the database")?;
    r.u16("error code")?;
    let status = r.u16("length of the status")?;
    r.bytes(more_head, "head")?;
    r.bytes(status.into(), "status")?;
    let database = r.bytes(length.into(), "database")?;
    r.u8("end of the database")?;
    let text = r.rest();
    Ok(Content::Statement { database, text })
}

/// As `XA COMMIT` states it: `X'6162',X'',1`.
fn xid(mut r: Reader<'_>) -> Result<Vec<u8>, Malformed> {
    let format = r.u32("format id")?;
    let (gtrid, bqual) = (r.u32("gtrid length")?, r.u32("bqual length")?);
    let mut hex = |len: u32| -> Result<String, Malformed> {
        let bytes = r.bytes(len as usize, "xid")?;
        Ok(bytes.iter().map(|b| format!("{b:02x}")).collect())
    };
    let (gtrid, bqual) = (hex(gtrid)?, hex(bqual)?);
    Ok(format!("X'{gtrid}',X'{bqual}',{format}").into_bytes())
}

fn rows(kind: u8, mut r: Reader<'_>) -> Result<Rows<'_>, Malformed> {
    let table_id = table_map::table_id(&mut r)?;
    r.u16("flags")?;
    if kind::ROWS_2.contains(&kind) {
        let extra = r.u16("extra length")?;
        r.bytes(usize::from(extra).saturating_sub(2), "extra")?;
    }
    let columns = r.lenenc("column count")? as usize;
    let first = match kind::ROWS_2.contains(&kind) {
        true => *kind::ROWS_2.start(),
        false => *kind::ROWS_1.start(),
    };
    let change = match kind - first {
        0 => RowChange::Insert,
        1 => RowChange::Update,
        _ => RowChange::Delete,
    };
    let mut images = vec![r.bytes(columns.div_ceil(8), "columns")?];
    if change == RowChange::Update {
        images.push(r.bytes(columns.div_ceil(8), "columns")?);
    }
    Ok(Rows {
        change,
        table_id,
        columns,
        images,
        rows: r.rest(),
    })
}

impl Rows<'_> {
    /// True if [`Rows::each`] gives all values that the rows had and have in these columns. A session may log
    /// less than whole rows; then an update has no columns afterwards but those that it assigns.
    pub fn shows(&self, wanted: &[usize]) -> bool {
        let count = |image: &[u8]| {
            let is_there = |n: &&usize| image.get(**n / 8).is_some_and(|b| b >> (**n % 8) & 1 == 1);
            wanted.iter().filter(is_there).count()
        };
        let mut counts = self.images.iter().map(|image| count(image));
        counts.next() == Some(wanted.len()) && counts.all(|n| n == 0 || n == wanted.len())
    }

    /// Hands the wanted columns of each image of each row to `row`, in their order in the table. An image
    /// that does not have them all is left out: of an update the key before may be all that is there.
    pub fn each(
        &self,
        table: &TableMap,
        wanted: &[usize],
        mut row: impl FnMut(&[FieldValue<'_>]) -> Result<(), Malformed>,
    ) -> Result<(), Malformed> {
        if table.len() != self.columns {
            return Err(Malformed("column count of a table map"));
        }
        let mut r = Reader::new(self.rows);
        let mut found = Vec::with_capacity(wanted.len());
        while !r.is_empty() {
            for image in &self.images {
                found.clear();
                let is_there = |n: usize| image[n / 8] >> (n % 8) & 1 == 1;
                let there = (0..self.columns).filter(|n| is_there(*n));
                let nulls = r.bytes(there.clone().count().div_ceil(8), "null bits")?;
                for (at, n) in there.enumerate() {
                    let value = match nulls[at / 8] >> (at % 8) & 1 == 1 {
                        true => FieldValue::Null,
                        false => table.value(n, &mut r)?,
                    };
                    if wanted.contains(&n) {
                        found.push(value);
                    }
                }
                if found.len() == wanted.len() {
                    row(&found)?;
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
