//! Session state changes in OK packets: system variables, current database, and other state.
//!
//! Source: MySQL "Session State Information" of the OK packet. A server sends it to clients that enable
//! `session_track_system_variables` or related variables.

use crate::read::{Malformed, Reader, put_lenenc_bytes};
use std::sync::Arc;

const SYSTEM_VARIABLES: u8 = 0;
const SCHEMA: u8 = 1;
const STATE_CHANGE: u8 = 2;
/// MariaDB reports the GTID of a commit as a change of this variable.
const LAST_GTID: &[u8] = b"last_gtid";

/// A session state change. Unused kinds (transaction state, GTIDs) are skipped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StateEntry<'a> {
    /// A system variable and its value. A variable set by a function may be reported with its previous value.
    Variable(&'a [u8], &'a [u8]),
    /// The new current database.
    Database(&'a [u8]),
    /// Unspecified state changed: a system or user variable, a temporary table, or a prepared statement.
    Changed,
}

/// Decodes the changes in an OK packet's session state.
pub fn entries(raw: &[u8]) -> Result<Vec<StateEntry<'_>>, Malformed> {
    let mut all = decode(raw)?;
    all.retain(|entry| !is_gtid(entry));
    Ok(all)
}

/// True if the session state has the GTID of a commit, which a MariaDB server assigns as it logs it.
pub fn has_gtid(raw: &[u8]) -> bool {
    decode(raw).is_ok_and(|all| all.iter().any(is_gtid))
}

fn is_gtid(entry: &StateEntry<'_>) -> bool {
    matches!(entry, StateEntry::Variable(LAST_GTID, _))
}

fn decode(raw: &[u8]) -> Result<Vec<StateEntry<'_>>, Malformed> {
    let mut out = Vec::new();
    let mut r = Reader::new(raw);
    while !r.is_empty() {
        let kind = r.u8("session state entry type")?;
        let mut data = Reader::new(r.lenenc_bytes("session state entry")?);
        match kind {
            SYSTEM_VARIABLES => {
                while !data.is_empty() {
                    let name = data.lenenc_bytes("changed variable name")?;
                    let value = data.lenenc_bytes("changed variable value")?;
                    out.push(StateEntry::Variable(name, value));
                }
            }
            SCHEMA => out.push(StateEntry::Database(data.lenenc_bytes("database")?)),
            STATE_CHANGE => out.push(StateEntry::Changed),
            _ => {}
        }
    }
    Ok(out)
}

/// True if a variable or unspecified state changed, or if the state cannot be decoded.
pub fn is_change(raw: &[u8]) -> bool {
    let of_session = |e: &StateEntry<'_>| !matches!(e, StateEntry::Database(_));
    entries(raw).map_or(true, |list| list.iter().any(of_session))
}

/// Variables that are set for one statement only. MariaDB reports them anyway, and after a result set or an
/// error even with a later statement.
const STATEMENT_VARIABLES: [&[u8]; 6] = [
    // The global row lock check.
    b"innodb_snapshot_isolation",
    b"max_sp_recursion_depth",
    // LOCK TABLES.
    b"innodb_table_locks",
    // NOWAIT and WAIT.
    b"innodb_lock_wait_timeout",
    b"lock_wait_timeout",
    // The query timeout of MariaDB Connector/J.
    b"max_statement_time",
];

/// True if the only named change is the database being set back to `database`. Servers report this when a
/// trigger of another database ran, or when the connection loads a trigger for the first time. Also ignores
/// variables that are commonly set for one statement only.
pub fn is_trigger_side_effect(raw: &[u8], database: Option<&str>) -> bool {
    let back = StateEntry::Database(database.unwrap_or_default().as_bytes());
    let harmless = |e: &StateEntry<'_>| match e {
        StateEntry::Variable(name, _) => STATEMENT_VARIABLES.contains(name),
        _ => *e == back || *e == StateEntry::Changed,
    };
    entries(raw).is_ok_and(|list| !list.is_empty() && list.iter().all(harmless))
}

/// Variables that servers track by default.
const DEFAULT_VARIABLES: &str =
    "autocommit,character_set_client,character_set_connection,character_set_results,time_zone";

/// The session tracking settings of a client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Tracking {
    /// session_track_system_variables, if the client has set it: a comma-separated list of names, or `*`.
    pub variables: Option<Arc<str>>,
    /// session_track_schema.
    pub schema: bool,
    /// session_track_state_change.
    pub state_change: bool,
}

impl Default for Tracking {
    fn default() -> Self {
        Self {
            variables: None,
            schema: true,
            state_change: false,
        }
    }
}

impl Tracking {
    /// True if the client tracks this system variable.
    pub fn has(&self, variable: &[u8]) -> bool {
        let names = self
            .variables
            .as_deref()
            .unwrap_or(DEFAULT_VARIABLES)
            .split(',');
        names
            .map(str::trim)
            .any(|n| n == "*" || n.as_bytes().eq_ignore_ascii_case(variable))
    }

    /// Encodes the `changes` that the client tracks as the session state of an OK packet.
    pub fn report<'a>(&self, changes: impl IntoIterator<Item = StateEntry<'a>>) -> Vec<u8> {
        let mut out = Vec::new();
        for entry in changes {
            match entry {
                StateEntry::Variable(name, value) if self.has(name) => {
                    put_variable(&mut out, name, value)
                }
                StateEntry::Database(name) if self.schema => put_database(&mut out, name),
                StateEntry::Changed if self.state_change => out.extend([STATE_CHANGE, 1, b'1']),
                _ => {}
            }
        }
        out
    }
}

/// Appends an entry for a change of the current database.
pub(crate) fn put_database(out: &mut Vec<u8>, database: &[u8]) {
    let mut inner = Vec::new();
    put_lenenc_bytes(&mut inner, database);
    out.push(SCHEMA);
    put_lenenc_bytes(out, &inner);
}

/// Appends an entry for a changed system variable.
fn put_variable(out: &mut Vec<u8>, name: &[u8], value: &[u8]) {
    let mut inner = Vec::new();
    put_lenenc_bytes(&mut inner, name);
    put_lenenc_bytes(&mut inner, value);
    out.push(SYSTEM_VARIABLES);
    put_lenenc_bytes(out, &inner);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decodes_captured_session_state() {
        // MariaDB 10.11: CALL of a procedure that sets autocommit and time_zone.
        let raw = b"\x00\x0f\x0aautocommit\x03OFF\x00\x11\x09time_zone\x06+05:00\x02\x02\x011";
        let read = entries(raw).unwrap();
        assert_eq!(
            read,
            [
                StateEntry::Variable(b"autocommit", b"OFF"),
                StateEntry::Variable(b"time_zone", b"+05:00"),
                StateEntry::Changed
            ]
        );
        let mut raw = Vec::new();
        put_database(&mut raw, b"shop");
        put_variable(&mut raw, b"autocommit", b"ON");
        // An unused kind, which MySQL sends at COMMIT.
        raw.extend_from_slice(b"\x05\x02\x01_");
        assert!(is_change(&raw) && !is_change(b"\x05\x09\x08________\x01\x02\x01d"));
        let read = entries(&raw).unwrap();
        assert_eq!(read[0], StateEntry::Database(b"shop"));
        assert_eq!(read[1..], [StateEntry::Variable(b"autocommit", b"ON")]);
        let mut raw = raw.clone();
        put_variable(&mut raw, b"sql_mode", b"ANSI_QUOTES");
        assert!(!is_trigger_side_effect(&raw, Some("shop")));
        // A trigger of another database ran.
        let trigger = b"\x01\x05\x04shop\x02\x011";
        assert!(
            is_trigger_side_effect(trigger, Some("shop")) && !is_trigger_side_effect(trigger, None)
        );
        // MariaDB sends this when a connection loads a trigger for the first time.
        assert!(is_trigger_side_effect(b"\x02\x011", None) && !is_trigger_side_effect(b"", None));
        let reported = Tracking::default().report(entries(&raw).unwrap());
        assert_eq!(entries(&reported).unwrap(), read);
    }

    #[test]
    fn invalid_lengths_are_errors() {
        for raw in [
            &b"\x00"[..],
            b"\x00\x05\x01a",
            b"\x00\x03\x09ab",
            b"\x01\x00",
            b"\x02\xfe\xff\xff\xff\xff\xff\xff\xff\xff",
        ] {
            assert!(entries(raw).is_err(), "{raw:?}");
        }
    }
}
