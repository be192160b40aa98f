//! Finds the events in a run of bytes without decoding them.

use super::{HEADER_LEN, kind};
use crate::read::Reader;

/// What a source needs to know to pass an event on.
#[derive(Debug, Clone, Copy)]
pub struct EventHead {
    kind: u8,
    /// Event timestamp, in Unix seconds.
    pub written_s: u32,
    /// The length of the whole event.
    pub length: usize,
    /// It is a MariaDB GTID event that stands for BEGIN.
    pub begins_rows: bool,
}

impl EventHead {
    /// Describes the first event of `bytes`; `None` if a part of it is missing.
    pub fn of_whole(bytes: &[u8]) -> Option<Self> {
        const GTID_FLAGS_OFFSET: usize = HEADER_LEN + 12;
        const STANDALONE: u8 = 1;
        let mut reader = Reader::new(bytes);
        let written_s = reader.u32("timestamp").ok()?;
        let kind = reader.u8("event type").ok()?;
        reader.u32("server id").ok()?;
        let length = HEADER_LEN.max(reader.u32("event size").ok()? as usize);
        let flags = bytes.get(..length)?.get(GTID_FLAGS_OFFSET);
        let begins_rows = kind == kind::MARIADB_GTID && flags? & STANDALONE == 0;
        Some(Self {
            kind,
            written_s,
            length,
            begins_rows,
        })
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
