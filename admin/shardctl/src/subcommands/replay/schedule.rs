//! Reorders a log so that transactions run whole, in the order of their ends.
//!
//! In the log's own order, a statement could wait for a row lock whose COMMIT is behind it.

use super::policy::WritePolicy;
use crate::query_log::{LogEntry, LogEvent};
use lru::LruCache;
use sql::ident::is_one_of;
use sql::set::{Set, SetTarget};
use sql::transaction::Transaction;
use sql::{Flavor, LexMode, Lexed, Statement};

/// Beyond this size of open transactions, statements run without waiting for their COMMIT.
const PENDING_BYTES_MAX: usize = 256 << 20;
/// The number of sessions to remember. A lost connection leaves no record.
pub(super) const SESSIONS_MAX: usize = 10_000;

#[derive(Default)]
struct OpenTransaction {
    has_manual_commit: bool,
    is_open: bool,
    entries: Vec<LogEntry>,
    bytes: usize,
}

impl OpenTransaction {
    /// Follows the statements in `text`. A wrong guess affects only the order.
    fn track(&mut self, text: &[u8]) {
        let mode = LexMode::default();
        let lex =
            |text: &[u8]| Lexed::new(text, mode, Flavor::from_version("8.0.0")).unwrap_or_default();
        for range in sql::split::statements(text, &lex(text).tokens) {
            let text = &text[range];
            match sql::classify(text, &lex(text), mode) {
                Statement::Transaction(Transaction::Begin { .. }) => self.is_open = true,
                Statement::Transaction(Transaction::Commit(end) | Transaction::Rollback(end)) => {
                    self.is_open = end.chain;
                }
                Statement::Ddl(_) => self.is_open = false,
                Statement::Set(Set::Session(assignments)) => {
                    let autocommit = SetTarget::Session("autocommit".into());
                    for assignment in assignments.into_iter().filter(|a| a.target == autocommit) {
                        self.has_manual_commit =
                            is_one_of(&text[assignment.value], &["0", "OFF", "FALSE"]);
                        self.is_open &= self.has_manual_commit;
                    }
                }
                _ => self.is_open |= self.has_manual_commit,
            }
        }
    }
}

/// Buffers the statements of open transactions.
pub(super) struct CommitOrder {
    policy: WritePolicy,
    sessions: LruCache<u64, OpenTransaction>,
    pending_bytes: usize,
}

impl CommitOrder {
    pub(super) fn new(policy: WritePolicy) -> Self {
        Self {
            policy,
            sessions: LruCache::unbounded(),
            pending_bytes: 0,
        }
    }

    /// Takes the log's next entry, and returns the entries that can run now.
    pub(super) fn push(&mut self, entry: LogEntry) -> Vec<LogEntry> {
        if self.policy == WritePolicy::PlanOnly {
            return vec![entry];
        }
        let LogEvent::Statement(statement) = &entry.event else {
            return self.end_session(entry.session);
        };
        let session = self
            .sessions
            .get_or_insert_mut(entry.session, OpenTransaction::default);
        let bytes = statement.sql.len() + size_of::<LogEntry>();
        session.track(&statement.sql);
        session.entries.push(entry);
        session.bytes += bytes;
        self.pending_bytes += bytes;
        let mut ready = Vec::new();
        if !session.is_open || self.pending_bytes > PENDING_BYTES_MAX {
            self.pending_bytes -= std::mem::take(&mut session.bytes);
            ready = std::mem::take(&mut session.entries);
        }
        if self.sessions.len() > SESSIONS_MAX {
            ready.extend(self.end_idlest_session().unwrap_or_default());
        }
        ready
    }

    /// Returns the last entries of the session that has been idle the longest.
    pub(super) fn end_idlest_session(&mut self) -> Option<Vec<LogEntry>> {
        let session = *self.sessions.peek_lru()?.0;
        Some(self.end_session(session))
    }

    fn end_session(&mut self, session: u64) -> Vec<LogEntry> {
        let mut open = self.sessions.pop(&session).unwrap_or_default();
        self.pending_bytes -= open.bytes;
        open.entries.push(LogEntry {
            line: 0,
            session,
            user: None,
            database: None,
            event: LogEvent::Disconnect,
        });
        open.entries
    }
}
