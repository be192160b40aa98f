//! Keeps InnoDB from inserting in bulk where the triggers run (decision 41).
//!
//! Without unique_checks and foreign_key_checks, as dumps are restored, MariaDB fills an empty table without
//! a log of its rows, and locks it. Any error then takes back all since, also a duplicate mark that a trigger
//! handles; and a trigger that does more than insert makes the first row of a failed statement stay. So the
//! proxies send writes with unique_checks, and the triggers refuse inserts that come without both.

use errors::{ClientError, TransactionError};
use sql::ident::quote_string;

/// A condition: the session lets InnoDB insert in bulk.
pub(super) const MAY_BULK: &str = "NOT (@@unique_checks OR @@foreign_key_checks)";
/// A server takes it back when the trigger ends, but reports a change, which the proxy then reads: so it is
/// for such sessions alone.
pub(super) const CHECKS_ON: &str = "SET unique_checks = 1; ";

/// What a trigger behind an event begins with. Once it has used a table, the row cannot be taken back.
pub(super) fn refusal(event: &str) -> String {
    if event != "insert" {
        return String::new();
    }
    let error = ClientError::from(TransactionError::InsertUnchecked);
    let (code, text) = (error.code(), quote_string(&error.to_string(), false));
    format!(
        "IF {MAY_BULK} THEN SIGNAL SQLSTATE '{}' SET MYSQL_ERRNO = {}, MESSAGE_TEXT = {text}; END IF; ",
        code.sqlstate, code.number
    )
}
