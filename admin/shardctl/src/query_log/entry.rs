//! The entries of a query log, whatever its format.

use std::time::Duration;

/// The size from which a record is truncated.
pub(super) const RECORD_BYTES_MAX: usize = 16 << 20;

/// An event of one session.
#[derive(Debug)]
pub(crate) struct LogEntry {
    /// The line at which the entry begins, counted from 1.
    pub line: u64,
    /// The server's connection id.
    pub session: u64,
    /// Unknown if the session began before a general log did.
    pub user: Option<String>,
    /// The session's current database, if the log tells.
    pub database: Option<String>,
    /// What the session did.
    pub event: LogEvent,
}

/// What a session did.
#[derive(Debug)]
pub(crate) enum LogEvent {
    /// The session ran a statement.
    Statement(LoggedStatement),
    /// The session has ended or was reset, or its id now belongs to a new one.
    Disconnect,
}

/// A statement. A prepared one has its parameters filled in.
#[derive(Debug)]
pub(crate) struct LoggedStatement {
    /// The text in the client's character set. MariaDB's general log keeps a multi-statement together.
    pub sql: Vec<u8>,
    /// The execution time, which only a slow log has.
    pub duration: Option<Duration>,
    /// The text is incomplete, because it is too long or the log ends within it.
    pub is_truncated: bool,
}

impl LogEvent {
    /// Creates the event for the text with which `record` ends.
    pub(super) fn statement(record: &[u8], text: &[u8], duration: Option<Duration>) -> Self {
        let text = text.trim_ascii();
        Self::Statement(LoggedStatement {
            sql: text.strip_suffix(b";").unwrap_or(text).to_vec(),
            duration,
            is_truncated: record.len() >= RECORD_BYTES_MAX || !record.ends_with(b"\n"),
        })
    }
}

/// Returns a user or database name, unless it is empty or too long to be one.
pub(super) fn name(text: &str) -> Option<String> {
    (1..=512).contains(&text.len()).then(|| text.to_string())
}

/// Returns the name between two markers.
pub(super) fn name_between(text: &str, before: &str, after: &str) -> Option<String> {
    name(text.split_once(before)?.1.split(after).next()?)
}
