//! A client's prepared statements: ids, texts and plans.
//!
//! A client statement is only a text with a plan. Server statements are prepared by text on whichever
//! connection runs them, so ten thousand clients share a few of each.

use super::current_database::CurrentDatabase;
use super::exec_error::ExecError;
use super::long_data::PendingLongData;
use crate::cached_plan::CachedPlan;
use crate::epoch_tracker::EpochGuard;
use catalog::ShardId;
use errors::PrepareError;
use shard::Settings;
use sql::{LexMode, Lexed};
use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::rc::Rc;
use wire::cached_columns::SentColumns;

/// Maximum prepared statements of a session.
const STATEMENTS_MAX: usize = 4_096;
/// Maximum estimated memory of the prepared statements of one session.
const BYTES_MAX: usize = 256 << 20;

/// Estimates the memory of a prepared statement: its text, digest key, tokens and plan.
fn statement_bytes(text: &[u8], lexed: &Lexed) -> usize {
    3 * text.len() + 64 * lexed.tokens.len()
}

/// A client's prepared statement.
pub(crate) struct ClientStatement {
    /// The statement id.
    pub id: u32,
    pub text: Rc<[u8]>,
    /// The tokenized text.
    pub lexed: Lexed,
    /// The current database at prepare time.
    pub database: CurrentDatabase,
    /// The session settings at prepare time, without user variables.
    pub settings: Rc<Settings>,
    /// The catalog epoch and the plan made against it.
    pub plan: RefCell<(u64, Rc<CachedPlan>)>,
    /// Number of result columns at prepare time.
    pub columns: usize,
    /// The column definitions that the client has cached, if it caches any.
    pub sent_columns: Option<SentColumns>,
    /// Number of parameters.
    pub params: usize,
    /// The parameter types that the client last sent.
    pub types: RefCell<Vec<u8>>,
    /// The shard with the open cursor, and the server's statement id there.
    pub cursor: Cell<Option<(ShardId, u32)>>,
    /// Marks the open cursor's catalog epoch as in use.
    pub cursor_epoch: Cell<Option<EpochGuard>>,
}

/// The statement id that means the most recently prepared statement. MariaDB clients send the execution
/// together with the text, before they know its id.
const LAST_PREPARED: u32 = u32::MAX;

/// Where the text of an SQL PREPARE is held.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum TextLocation {
    /// Permanently on one server. Whether it may still run there depends on what its names resolve to;
    /// `epoch` is the catalog epoch that it was last planned against.
    Server { epoch: u64 },
    /// Only in the session.
    Session,
}

/// A statement prepared with SQL PREPARE.
#[derive(Clone)]
pub(crate) struct PreparedText {
    pub text: Rc<str>,
    /// The lexer mode at prepare time.
    pub mode: LexMode,
    /// The current database at prepare time.
    pub database: CurrentDatabase,
    /// The session settings at prepare time, without user variables.
    pub settings: Rc<Settings>,
    pub location: TextLocation,
}

/// All prepared statements of a session.
#[derive(Default)]
pub(crate) struct Statements {
    /// SQL PREPARE statements by lower-case name; at most [`STATEMENTS_MAX`].
    pub texts: HashMap<String, PreparedText>,
    pub long: PendingLongData,
    by_id: HashMap<u32, Rc<ClientStatement>>,
    /// The estimated memory of `by_id`.
    bytes: usize,
    next: u32,
    /// The id of the most recently prepared statement; `None` after a failed prepare.
    last: Option<u32>,
}

impl Statements {
    /// Deallocates all statements.
    pub(crate) fn clear(&mut self) {
        self.texts.clear();
        self.by_id.clear();
        self.bytes = 0;
        self.long = PendingLongData::default();
        self.last = None;
    }

    /// Fails if COM_STMT_PREPARE of this statement would exceed a limit.
    pub(crate) fn check_room(&self, text: &[u8], lexed: &Lexed) -> Result<(), ExecError> {
        self.check_limits(self.by_id.len(), statement_bytes(text, lexed))
    }

    /// Fails if SQL PREPARE of this text would exceed a limit.
    pub(crate) fn check_room_for_text(&self, name: &str, text: &str) -> Result<(), ExecError> {
        self.check_limits(self.texts.len(), name.len() + text.len())
    }

    fn check_limits(&self, count: usize, more_bytes: usize) -> Result<(), ExecError> {
        if count >= STATEMENTS_MAX {
            return Err(PrepareError::TooManyPrepared {
                max: STATEMENTS_MAX,
            }
            .into());
        }
        let texts = self.texts.iter().map(|(name, t)| name.len() + t.text.len());
        if self.bytes + texts.sum::<usize>() + more_bytes > BYTES_MAX {
            let mib = BYTES_MAX >> 20;
            return Err(PrepareError::PreparedMemoryFull { mib }.into());
        }
        Ok(())
    }

    /// Returns an unused statement id.
    pub(crate) fn next_id(&mut self) -> u32 {
        while self.by_id.contains_key(&self.next) || matches!(self.next, 0 | LAST_PREPARED) {
            self.next = self.next.wrapping_add(1);
        }
        let id = self.next;
        self.next = self.next.wrapping_add(1);
        id
    }

    /// Adds a statement.
    pub(crate) fn put(&mut self, statement: ClientStatement) {
        self.bytes += statement_bytes(&statement.text, &statement.lexed);
        self.last = Some(statement.id);
        self.by_id.insert(statement.id, Rc::new(statement));
    }

    /// Looks up a statement by id. `command` is the server's name for the command, used in the error.
    pub(crate) fn get(
        &self,
        id: u32,
        command: &'static str,
    ) -> Result<Rc<ClientStatement>, ExecError> {
        let found = self.by_id.get(&self.resolve_id(id));
        found.cloned().ok_or_else(|| {
            let handler = id.to_string();
            PrepareError::UnknownHandler { handler, command }.into()
        })
    }

    /// Removes a statement.
    pub(crate) fn remove(&mut self, id: u32) -> Option<Rc<ClientStatement>> {
        let id = self.resolve_id(id);
        self.long.forget(id);
        let statement = self.by_id.remove(&id)?;
        self.bytes -= statement_bytes(&statement.text, &statement.lexed);
        Some(statement)
    }

    /// Forgets the most recently prepared statement, because the next prepare may fail.
    pub(crate) fn forget_last(&mut self) {
        self.last = None;
    }

    fn resolve_id(&self, id: u32) -> u32 {
        match id {
            LAST_PREPARED => self.last.unwrap_or(LAST_PREPARED),
            id => id,
        }
    }

    /// Returns true if a cursor is open on the shard.
    pub(crate) fn has_cursor_on(&self, shard: ShardId) -> bool {
        let on = |s: &Rc<ClientStatement>| s.cursor.get().is_some_and(|(at, _)| at == shard);
        self.by_id.values().any(on)
    }
}
