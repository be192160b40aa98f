//! Prevents InnoDB bulk inserts where the undo triggers run (docs/decisions/global-row-locks.md).
//!
//! With `unique_checks` and `foreign_key_checks` off, as when a dump is restored, MariaDB locks an empty
//! table and fills it without row-level undo. Any error then rolls back everything since, even a duplicate
//! lock record that a trigger handles. And with a trigger that does more than insert, the first row of a
//! failed statement remains. So the proxies send writes with `unique_checks` on, and the triggers reject
//! inserts with both settings off.

use super::name::signal;
use errors::TransactionError;

/// SQL condition: the session allows InnoDB bulk inserts.
pub(super) const MAY_BULK: &str = "NOT (@@unique_checks OR @@foreign_key_checks)";

/// The opening SQL of an AFTER trigger, which rejects bulk inserts. Once the trigger has used a table, the
/// row can no longer be rolled back.
pub(super) fn refusal(event: &str) -> String {
    if event != "insert" {
        return String::new();
    }
    let refusal = signal(TransactionError::InsertUnchecked);
    format!("IF {MAY_BULK} THEN {refusal}END IF; ")
}
