//! What an OK packet says of changes of the session: system variables, the database, anything else.
//!
//! Source: MySQL "Session State Information" of the OK packet. A server sends it to those who asked for it
//! with `session_track_system_variables` and its relatives.

use crate::read::{Malformed, Reader, put_lenenc_bytes};
use std::sync::Arc;

const SYSTEM_VARIABLES: u8 = 0;
const SCHEMA: u8 = 1;
const STATE_CHANGE: u8 = 2;

/// One entry. Kinds that nobody here asks for (transaction state, GTIDs) are left out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StateEntry<'a> {
    /// A system variable and its value. What a function set may come with the value from before.
    Variable(&'a [u8], &'a [u8]),
    /// The database that is current now.
    Database(&'a [u8]),
    /// Something changed: a variable of either kind, a temporary table, a prepared statement.
    Changed,
}

/// All entries of an OK packet's session state.
pub fn entries(raw: &[u8]) -> Result<Vec<StateEntry<'_>>, Malformed> {
    let (mut out, mut r) = (Vec::new(), Reader::new(raw));
    while !r.is_empty() {
        let kind = r.u8("kind of a session state entry")?;
        let mut data = Reader::new(r.lenenc_bytes("session state entry")?);
        match kind {
            SYSTEM_VARIABLES => {
                while !data.is_empty() {
                    let name = data.lenenc_bytes("name of a changed variable")?;
                    let value = data.lenenc_bytes("value of a changed variable")?;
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

/// True if a variable changed, or something that is not named; also if the state cannot be read.
pub fn is_change(raw: &[u8]) -> bool {
    let of_session = |e: &StateEntry<'_>| !matches!(e, StateEntry::Database(_));
    entries(raw).map_or(true, |list| list.iter().any(of_session))
}

/// True if nothing that is named changed but the database, and that back to what it was: a trigger ran that
/// is stored in another, or was read by the connection for the first time. The write guard's set one
/// variable for their own statements alone, which servers report all the same.
pub fn is_there_and_back(raw: &[u8], database: Option<&str>) -> bool {
    let back = StateEntry::Database(database.unwrap_or_default().as_bytes());
    let harmless = |e: &StateEntry<'_>| match e {
        StateEntry::Variable(name, _) => *name == b"innodb_snapshot_isolation",
        _ => *e == back || *e == StateEntry::Changed,
    };
    entries(raw).is_ok_and(|list| !list.is_empty() && list.iter().all(harmless))
}

/// Variables that servers report unless they are asked for others.
const DEFAULT_VARIABLES: &str =
    "autocommit,character_set_client,character_set_connection,character_set_results,time_zone";

/// Which changes a client wants reported.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Tracking {
    /// session_track_system_variables, if the client has set it: names with commas between them, or a star.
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
    /// True if the client asked for a system variable.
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

    /// The session state of an OK packet with those of some changes that the client asked for.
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

/// Appends that the database changed.
pub(crate) fn put_database(out: &mut Vec<u8>, database: &[u8]) {
    let mut inner = Vec::new();
    put_lenenc_bytes(&mut inner, database);
    out.push(SCHEMA);
    put_lenenc_bytes(out, &inner);
}

/// Appends that a system variable changed.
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
    fn what_servers_send_is_read() {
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
        // A kind that is not asked for: MySQL sends it at COMMIT.
        raw.extend_from_slice(b"\x05\x02\x01_");
        assert!(is_change(&raw) && !is_change(b"\x05\x09\x08________\x01\x02\x01d"));
        let read = entries(&raw).unwrap();
        assert_eq!(read[0], StateEntry::Database(b"shop"));
        assert_eq!(read[1..], [StateEntry::Variable(b"autocommit", b"ON")]);
        let mut raw = raw.clone();
        put_variable(&mut raw, b"sql_mode", b"ANSI_QUOTES");
        assert!(!is_there_and_back(&raw, Some("shop")));
        // A trigger of another database ran.
        let trigger = b"\x01\x05\x04shop\x02\x011";
        assert!(is_there_and_back(trigger, Some("shop")) && !is_there_and_back(trigger, None));
        // So says MariaDB when a connection reads a trigger for the first time.
        assert!(is_there_and_back(b"\x02\x011", None) && !is_there_and_back(b"", None));
        let told = Tracking::default().report(entries(&raw).unwrap());
        assert_eq!(entries(&told).unwrap(), read);
    }

    #[test]
    fn lengths_that_lie_are_errors() {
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
