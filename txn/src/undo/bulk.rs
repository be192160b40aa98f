//! Keeps InnoDB from inserting in bulk where the triggers run (decision 41).
//!
//! Without unique_checks and foreign_key_checks, as dumps are restored, MariaDB fills an empty table without
//! a log of its rows, and locks it. Any error then takes back all since, also a duplicate mark that a trigger
//! handles; and a trigger that does more than insert makes the first row of a failed statement stay.

use super::links::LinkTrigger;
use super::table::UndoTable;
use catalog::TableName;

/// A condition: the session lets InnoDB insert in bulk.
pub(super) const MAY_BULK: &str = "NOT (@@unique_checks OR @@foreign_key_checks)";
/// A server takes it back when the trigger ends, but reports a change, which the proxy then reads: so it is
/// for such sessions alone.
pub(super) const CHECKS_ON: &str = "SET unique_checks = 1; ";

impl UndoTable {
    /// For a table that has a trigger of this one behind its inserts. InnoDB notes the setting when a table
    /// is opened, and goes by that for the row that follows.
    pub(super) fn no_bulk_trigger(&self, on: &TableName) -> LinkTrigger {
        let body = format!(
            "IF {MAY_BULK} THEN {CHECKS_ON}\
             DO (SELECT 1 FROM {} WHERE FALSE); END IF; ",
            self.guard_name()
        );
        self.link_trigger("BEFORE insert", on, &body)
    }
}
