//! How an answer is passed on, and what is known of it afterwards.

use std::cell::Cell;
use std::rc::Rc;
use wire::framer::Expect;
use wire::reply::{ErrPacket, OkPacket};
use wire::session_state::Tracking;

/// Which part of the client's answer a shard's answer is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Part {
    /// All of it.
    Whole,
    /// Columns and rows, but not the end.
    First,
    /// Rows only.
    Middle,
    /// Rows and the end.
    Last,
    /// None of it.
    Discard,
    /// What asks for a file; how it ended is told later.
    File,
}

/// How an answer is changed on its way.
#[derive(Debug, Clone)]
pub(crate) struct RelayOptions {
    /// What kind of answer it is.
    pub expect: Expect,
    /// Flags to set in every status.
    pub status_set: u16,
    /// Flags to clear in every status.
    pub status_cleared: u16,
    /// The last insert id that the client is told instead of the shard's.
    pub insert_id: Option<u64>,
    /// Which part it is.
    pub part: Part,
    /// Warnings of parts before this one.
    pub warnings_before: u16,
    /// The column definitions of the first part, as packets.
    pub columns: Option<Rc<[u8]>>,
    /// The statement's kind says what it changes of the session.
    pub explained: bool,
    /// Set when the statement is ended to break a deadlock; its error then says so.
    pub deadlock: Option<Rc<Cell<bool>>>,
    /// Bytes of a file after which the statement is ended.
    pub file_bytes_max: u64,
    /// Which changes of the session the client wants reported.
    pub tracking: Tracking,
}

impl Default for RelayOptions {
    fn default() -> Self {
        Self {
            expect: Expect::Result,
            status_set: 0,
            status_cleared: 0,
            insert_id: None,
            part: Part::Whole,
            warnings_before: 0,
            columns: None,
            explained: false,
            deadlock: None,
            file_bytes_max: u64::MAX,
            tracking: Tracking::default(),
        }
    }
}

impl RelayOptions {
    /// A shard's status as the client gets it.
    pub(super) fn status(&self, of_shard: u16) -> u16 {
        (of_shard | self.status_set) & !self.status_cleared
    }

    /// False if every status is passed on as it is.
    pub(super) fn changes_status(&self) -> bool {
        self.status_set | self.status_cleared != 0
    }
}

/// What an answer was.
#[derive(Debug, Clone, Default)]
pub(crate) struct RelayEnd {
    /// Status flags at the end (not meaningful after an error).
    pub status: u16,
    pub warnings: u16,
    /// Rows of the last result set.
    pub rows: u64,
    /// There was a result set.
    pub has_columns: bool,
    /// The column definitions, as packets, where the answer is a part of one.
    pub columns: Vec<u8>,
    /// The (last) OK packet, as the shard sent it.
    pub ok: Option<OkPacket>,
    /// What the last packet says of changes of the session.
    pub session_state: Vec<u8>,
    /// The error.
    pub err: Option<ErrPacket>,
    /// Bytes in all.
    pub bytes: usize,
    /// Bytes of the client's file.
    pub file_bytes: u64,
    /// The statement was ended by KILL QUERY, or was over before that came.
    pub killed: bool,
}
