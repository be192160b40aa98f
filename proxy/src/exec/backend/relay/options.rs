//! Options for relaying a response, and the summary of a relayed response.

use crate::exec::sink::RowSink;
use crate::exec::sink::client::ClientSink;
use crate::session::client_io::OutputMark;
use crate::session::outcome::{Outcome, Path};
use crate::session::{err_packet, global_lock_error};
use errors::TransactionError;
use router::StatementFlags;
use std::cell::Cell;
use std::rc::Rc;
use wire::framer::Expect;
use wire::reply::{ErrPacket, OkPacket};
use wire::session_state::Tracking;

/// The part of the client's response that one shard's response provides.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Part {
    /// The entire response.
    Whole,
    /// Columns and rows, but not the terminating packet.
    First,
    /// Rows only.
    Middle,
    /// Rows and the terminating packet.
    Last,
    /// Only the request for a local file; the result is reported later.
    File,
}

/// How a response is modified while it is relayed.
#[derive(Clone)]
pub(crate) struct RelayOptions<'a> {
    /// The destination of the response.
    pub sink: &'a dyn RowSink,
    /// The expected kind of response.
    pub expect: Expect,
    /// Flags to set in every status.
    pub status_set: u16,
    /// Flags to clear in every status.
    pub status_cleared: u16,
    /// What the statement's success outside a transaction may have committed.
    pub writes: Writes,
    /// The part of the client's response to produce.
    pub part: Part,
    /// Warning count of the preceding parts.
    pub warnings_before: u16,
    /// The [`RelayEnd::columns`] of the first part.
    pub columns: Option<Rc<[u8]>>,
    /// The statement's kind accounts for every change that it makes to the session state.
    pub known_effects: bool,
    /// Set when the statement is killed as a deadlock victim; its error is then replaced accordingly.
    pub deadlock: Option<Rc<Cell<bool>>>,
    /// Size of a local file beyond which the statement is killed.
    pub file_bytes_max: u64,
    /// The session state changes that the client wants reported.
    pub tracking: Tracking,
}

impl Default for RelayOptions<'_> {
    fn default() -> Self {
        Self {
            sink: &ClientSink,
            expect: Expect::Result,
            status_set: 0,
            status_cleared: 0,
            writes: Writes::Nothing,
            part: Part::Whole,
            warnings_before: 0,
            columns: None,
            known_effects: false,
            deadlock: None,
            file_bytes_max: u64::MAX,
            tracking: Tracking::default(),
        }
    }
}

impl RelayOptions<'_> {
    /// Converts a shard's error to the statement's.
    pub(super) fn error(&self, mut err: ErrPacket) -> ErrPacket {
        if self.deadlock.as_ref().is_some_and(|d| d.get()) {
            return err_packet(&TransactionError::Deadlock.into());
        }
        global_lock_error::rewrite_error(&mut err);
        err
    }

    /// Converts a shard's status flags to those for the client.
    pub(super) fn status(&self, shard_status: u16) -> u16 {
        (shard_status | self.status_set) & !self.status_cleared
    }

    /// Returns false if status flags are relayed unchanged.
    pub(super) fn changes_status(&self) -> bool {
        self.status_set | self.status_cleared != 0
    }
}

/// The summary of a relayed response.
#[derive(Debug, Clone, Default)]
pub(crate) struct RelayEnd {
    /// The final status flags (not meaningful after an error).
    pub status: u16,
    pub warnings: u16,
    /// Row count of the last result set.
    pub rows: u64,
    /// The response had a result set.
    pub has_columns: bool,
    /// The columns, for comparing several parts: their packets if relayed undecoded, otherwise their names.
    pub columns: Vec<u8>,
    /// The final OK packet, which has not been sent.
    pub ok: Option<OkPacket>,
    /// The mark of the client's output queue before the last control packet.
    pub before_last_packet: OutputMark,
    /// Session state changes reported by the last packet.
    pub session_state: Vec<u8>,
    /// The ERR packet, if the statement failed. It has not been sent.
    pub err: Option<ErrPacket>,
    /// Total size of the response.
    pub bytes: usize,
    /// Size of the client's local file.
    pub file_bytes: u64,
    /// KILL QUERY was sent; the statement may have finished before it arrived.
    pub killed: bool,
    /// Time from sending the request to the end of the response, if it was measured.
    pub micros: u64,
}

impl RelayEnd {
    /// Returns the statement's outcome, as far as the response tells it.
    pub(crate) fn outcome(&self) -> Outcome {
        let mut outcome = Outcome {
            path: Path::Exclusive,
            bytes: self.bytes,
            error: self.err.clone().map(Box::new),
            ..Default::default()
        };
        if let Some(ok) = &self.ok {
            outcome.row_count = Some(ok.affected_rows as i64);
            outcome.insert_id = Some(ok.last_insert_id).filter(|id| *id != 0);
            outcome.ok = Some(Box::new(ok.clone()));
        } else if self.has_columns && self.err.is_none() {
            outcome.row_count = Some(-1);
            outcome.found_rows = Some(self.rows);
        }
        outcome
    }
}

/// What a statement may write, and how its response shows that.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Writes {
    Nothing,
    /// The rows that an OK packet counts.
    AffectedRows,
    /// Those, or the rows of a result set, as with RETURNING.
    AffectedOrReturnedRows,
    /// Rows that the response does not count, as those of a stored function, a trigger or a sequence.
    Uncounted,
    /// Any number of transactions, also if one is open afterwards.
    Transactions,
}

impl Writes {
    pub(crate) fn of(flags: StatementFlags) -> Self {
        let may_fire_triggers = flags.changes_rows && flags.has_triggers;
        if flags.changes_nothing && !flags.sequences {
            Self::Nothing
        } else if flags.runs_statements {
            Self::Transactions
        } else if flags.stored_code || flags.analyzes_dml || flags.sequences || may_fire_triggers {
            Self::Uncounted
        } else if flags.changes_rows {
            Self::AffectedOrReturnedRows
        } else {
            Self::AffectedRows
        }
    }
}
