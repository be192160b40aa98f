//! Event headers, which delimit the events in a run of bytes without decoding them.

use super::{HEADER_LEN, kind};
use crate::read::{Malformed, Reader};

/// Offset of the flags of MariaDB's GTID event, and the flag for a single statement.
pub(super) const GTID_FLAGS_OFFSET: usize = HEADER_LEN + 12;
const STANDALONE: u8 = 1;

/// The header of an event.
#[derive(Debug, Clone, Copy)]
pub struct EventHead {
    /// Event timestamp, in Unix seconds.
    pub written_s: u32,
    pub(super) kind: u8,
    pub(super) server_id: u32,
    /// The length of the whole event.
    pub length: usize,
    /// The offset after the event, truncated to 32 bits; 0 if it has none.
    pub next_offset: u32,
    pub(super) flags: u16,
    /// True for a MariaDB GTID event that stands for BEGIN.
    pub begins_rows: bool,
}

impl EventHead {
    /// Reads the header of the first event of `bytes`.
    pub fn read(bytes: &[u8]) -> Result<Self, Malformed> {
        let mut reader = Reader::new(bytes);
        let written_s = reader.u32("timestamp")?;
        let kind = reader.u8("event type")?;
        let gtid_flags = bytes.get(GTID_FLAGS_OFFSET).unwrap_or(&STANDALONE);
        Ok(Self {
            written_s,
            kind,
            server_id: reader.u32("server id")?,
            length: HEADER_LEN.max(reader.u32("event size")? as usize),
            next_offset: reader.u32("next position")?,
            flags: reader.u16("event flags")?,
            begins_rows: kind == kind::MARIADB_GTID && gtid_flags & STANDALONE == 0,
        })
    }

    /// Describes the first event of `bytes`; `None` if a part of it is missing.
    pub fn of_whole(bytes: &[u8]) -> Option<Self> {
        let head = Self::read(bytes).ok()?;
        (head.length <= bytes.len()).then_some(head)
    }

    /// True for the event that names the file of the following ones.
    pub fn is_rotate(self) -> bool {
        self.kind == kind::ROTATE
    }

    /// True for the first event of a transaction.
    pub fn is_gtid(self) -> bool {
        matches!(self.kind, kind::MARIADB_GTID | kind::MYSQL_GTID)
    }

    /// True for the GTID events that only MariaDB's readers know.
    pub fn is_mariadb_only(self) -> bool {
        matches!(self.kind, kind::MARIADB_GTID | kind::GTID_LIST)
    }

    /// False for an incident, and for the events that begin and end a file.
    pub fn is_in_transaction(self) -> bool {
        use kind::{FORMAT_DESCRIPTION, GTID_LIST, INCIDENT, PREVIOUS_GTIDS, ROTATE};
        !matches!(
            self.kind,
            FORMAT_DESCRIPTION | GTID_LIST | INCIDENT | PREVIOUS_GTIDS | ROTATE
        )
    }
}
