//! Builds binlog events, in the layouts of MariaDB 10 and MySQL 8.

use super::{ARTIFICIAL, BinlogGtid, CHECKSUM_LEN, HEADER_LEN, SUPPRESS_USE, kind};
use crate::read::{Malformed, Reader};

/// Event flag: a reader that does not know the event may skip it.
const IGNORABLE: u16 = 0x80;
/// Length of the table id with which table maps and row events begin.
const TABLE_ID_LEN: usize = 6;
/// The length of the fixed part of each event type from 1, as a format description lists them.
const FIXED_LENGTHS: [u8; 41] = [
    56, 13, 0, 8, 0, 18, 0, 4, 4, 4, 4, 18, 0, 0, 0, 0, 4, 26, 8, 0, 0, 0, 8, 8, 8, 2, 0, 0, 0, 10,
    10, 10, 42, 42, 0, 18, 52, 0, 10, 40, 0,
];
/// The same for MariaDB's own event types, from its GTID event on.
const MARIADB_FIXED_LENGTHS: [u8; 10] = [19, 4, 0, 13, 8, 8, 8, 10, 10, 10];

/// An event that has no place in a file yet.
#[derive(Debug, Clone)]
pub struct NewEvent {
    kind: u8,
    flags: u16,
    body: Vec<u8>,
}

/// The fields of an event header that say who wrote the event, when and where.
#[derive(Debug, Clone, Copy)]
pub struct EventStamp {
    /// Unix seconds; 0 for an event that is not stored.
    pub written_s: u32,
    /// The `server_id` of the source.
    pub server_id: u32,
    /// The offset after the event; 0 leaves the reader's position as it is.
    pub next_offset: u64,
    /// True if the event ends with a checksum.
    pub checksummed: bool,
}

/// What follows a GTID event.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EventGroup {
    /// Row events and a commit.
    Rows,
    /// One statement.
    Ddl,
}

impl NewEvent {
    fn new(kind: u8, parts: &[&[u8]]) -> Self {
        Self {
            kind,
            flags: 0,
            body: parts.concat(),
        }
    }

    fn with_flags(self, flags: u16) -> Self {
        Self { flags, ..self }
    }

    /// The first event of a file, which announces checksums. Readers take the flavor from `version`.
    pub fn format_description(version: &str) -> Self {
        const BINLOG_VERSION: [u8; 2] = [4, 0];
        const CRC32: u8 = 1;
        let mut lengths = FIXED_LENGTHS.to_vec();
        if version.contains("MariaDB") {
            lengths.resize(usize::from(kind::MARIADB_GTID) - 1, 0);
            lengths.extend(MARIADB_FIXED_LENGTHS);
        }
        let mut head = [&BINLOG_VERSION[..], version.as_bytes()].concat();
        // The version has 50 bytes. A creation time after it would announce a restart of the server.
        head.resize(56, 0);
        head.push(HEADER_LEN as u8);
        lengths[usize::from(kind::FORMAT_DESCRIPTION) - 1] = (head.len() + lengths.len()) as u8;
        Self::new(kind::FORMAT_DESCRIPTION, &[&head, &lengths, &[CRC32]])
    }

    /// The second event of a file: the earlier files hold the transactions from 1 to `last`.
    pub fn previous_gtids(last: BinlogGtid) -> Self {
        match last {
            BinlogGtid::MariaDb { sequence: 0, .. } => Self::new(kind::GTID_LIST, &[&[0; 6]]),
            BinlogGtid::MariaDb {
                domain,
                server,
                sequence,
            } => {
                let head = [1, domain, server].map(u32::to_le_bytes).concat();
                Self::new(kind::GTID_LIST, &[&head, &sequence.to_le_bytes()])
            }
            BinlogGtid::MySql { uuid, sequence } => {
                let all = [(uuid, &[(1, sequence)][..])];
                let set = super::encode_gtids(&all[..usize::from(sequence > 0)]);
                Self::new(kind::PREVIOUS_GTIDS, &[&set]).with_flags(IGNORABLE)
            }
        }
    }

    /// Begins a transaction that depends on all earlier ones. `version` is such as 80400.
    pub fn gtid(gtid: BinlogGtid, group: EventGroup, written_s: u32, version: u32) -> Self {
        const TRANSACTIONAL: u8 = 4;
        const STANDALONE_DDL: u8 = 1 | 32;
        const LOGICAL_CLOCK: u8 = 2;
        const UNKNOWN_LENGTH: u8 = 0;
        let is_ddl = group == EventGroup::Ddl;
        match gtid {
            BinlogGtid::MariaDb {
                domain, sequence, ..
            } => {
                let flags = if is_ddl {
                    STANDALONE_DDL
                } else {
                    TRANSACTIONAL
                };
                let id = [&sequence.to_le_bytes()[..], &domain.to_le_bytes()].concat();
                Self::new(kind::MARIADB_GTID, &[&id, &[flags], &[0; 6]]).with_flags(SUPPRESS_USE)
            }
            BinlogGtid::MySql { uuid, sequence } => Self::new(
                kind::MYSQL_GTID,
                &[
                    &[u8::from(is_ddl)],
                    &uuid.to_be_bytes(),
                    &sequence.to_le_bytes(),
                    &[LOGICAL_CLOCK],
                    &sequence.saturating_sub(1).to_le_bytes(),
                    &sequence.to_le_bytes(),
                    &(u64::from(written_s) * 1_000_000).to_le_bytes()[..7],
                    &[UNKNOWN_LENGTH],
                    &version.to_le_bytes(),
                ],
            ),
        }
    }

    /// A statement, with the result of [`super::status_variables`].
    pub fn query(database: &str, status: &[u8], text: &str) -> Self {
        // The thread id, the duration and the error code are 0.
        let mut head = vec![0; 8];
        head.extend([database.len() as u8, 0, 0]);
        head.extend((status.len() as u16).to_le_bytes());
        let database = database.as_bytes();
        Self::new(
            kind::QUERY,
            &[&head, status, database, &[0], text.as_bytes()],
        )
    }

    /// Marks a statement whose database readers must not select, because it may not exist.
    #[must_use]
    pub fn without_use(self) -> Self {
        self.with_flags(SUPPRESS_USE)
    }

    /// BEGIN. It has the length of MariaDB's GTID event, which it replaces for old readers.
    pub fn begin() -> Self {
        Self::query("", &[], "BEGIN").without_use()
    }

    /// Commits a transaction.
    pub fn commit(xid: u64) -> Self {
        Self::new(kind::XID, &[&xid.to_le_bytes()])
    }

    /// Says where the next event is.
    pub fn rotate(file: &str, offset: u64) -> Self {
        Self::new(kind::ROTATE, &[&offset.to_le_bytes(), file.as_bytes()])
    }

    /// Marks an event that is not stored in a file.
    #[must_use]
    pub fn artificial(self) -> Self {
        self.with_flags(ARTIFICIAL)
    }

    /// Tells a reader that the source is alive.
    pub fn heartbeat(file: &str) -> Self {
        Self::new(kind::HEARTBEATS[0], &[file.as_bytes()])
    }

    /// Says that changes are missing, which stops a replica.
    pub fn incident(message: &str) -> Self {
        const LOST_EVENTS: [u8; 2] = [1, 0];
        let text = &message.as_bytes()[..message.len().min(250)];
        Self::new(kind::INCIDENT, &[&LOST_EVENTS, &[text.len() as u8], text])
    }

    /// Copies a table map or a row event, given without its checksum, under another table id. A row event
    /// then ends its statement.
    pub fn with_table_id(event: &[u8], table_id: u64) -> Result<Self, Malformed> {
        const END_OF_STATEMENT: u16 = 1;
        let mut reader = Reader::new(Self::after_table_id(event)?);
        let mut flags = reader.u16("flags")?;
        let kind = event[super::KIND_OFFSET];
        if kind != kind::TABLE_MAP {
            flags |= END_OF_STATEMENT;
        }
        let id = &table_id.to_le_bytes()[..TABLE_ID_LEN];
        Ok(Self::new(kind, &[id, &flags.to_le_bytes(), reader.rest()]))
    }

    /// Returns the part of a table map or a row event that is the same on every server.
    pub fn after_table_id(event: &[u8]) -> Result<&[u8], Malformed> {
        let rest = event.get(HEADER_LEN + TABLE_ID_LEN..);
        rest.ok_or(Malformed("event length"))
    }

    /// The length of the event with its checksum.
    pub fn stored_bytes(&self) -> usize {
        HEADER_LEN + self.body.len() + CHECKSUM_LEN
    }

    /// Returns the bytes of the event. As on a server, offsets wrap at 4 GiB.
    pub fn encode(&self, stamp: EventStamp) -> Vec<u8> {
        let length = self.stored_bytes() - if stamp.checksummed { 0 } else { CHECKSUM_LEN };
        let mut out = Vec::with_capacity(length);
        out.extend_from_slice(&stamp.written_s.to_le_bytes());
        out.push(self.kind);
        out.extend_from_slice(&stamp.server_id.to_le_bytes());
        out.extend_from_slice(&(length as u32).to_le_bytes());
        out.extend_from_slice(&(stamp.next_offset as u32).to_le_bytes());
        out.extend_from_slice(&self.flags.to_le_bytes());
        out.extend_from_slice(&self.body);
        if stamp.checksummed {
            let checksum = crc32fast::hash(&out);
            out.extend_from_slice(&checksum.to_le_bytes());
        }
        out
    }
}
