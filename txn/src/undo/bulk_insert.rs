//! Prevents InnoDB bulk inserts where the undo triggers run (docs/decisions/global-row-locks.md).
//!
//! With `unique_checks` and `foreign_key_checks` off, as when a dump is restored, MariaDB locks an empty
//! table and fills it without row-level undo. Any error then rolls back everything since, even a duplicate
//! lock record that a trigger handles. And with a trigger that does more than insert, the first row of a
//! failed statement remains. So the proxies send writes with `unique_checks` on, and the triggers reject
//! inserts with both settings off.

use errors::{ClientError, TransactionError};
use sql::ident::quote_string;

/// SQL condition: the session allows InnoDB bulk inserts.
pub(super) const MAY_BULK: &str = "NOT (@@unique_checks OR @@foreign_key_checks)";
/// The server resets the variable when the trigger ends, but reports a session state change that the proxy
/// must then read. So only sessions that allow bulk inserts run this.
pub(super) const CHECKS_ON: &str = "SET unique_checks = 1; ";

/// The opening SQL of an AFTER trigger, which rejects bulk inserts. Once the trigger has used a table, the
/// row can no longer be rolled back.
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
