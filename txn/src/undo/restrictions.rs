//! The reasons why changes to a table cannot be undone.

use catalog::TableName;
use std::fmt::{Display, Formatter, Result};

/// Why a participant cannot write a table in mode `compensating`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NotUndoable {
    /// The table uses this engine instead of InnoDB, so its changes are not transactional.
    NotTransactional(String),
    /// The table is WITH SYSTEM VERSIONING, so its history would retain undone changes.
    Versioned,
    /// The table has a period, and triggers see the changes of FOR PORTION OF out of order.
    Period,
    /// This generated column is stored, and the undo session may compute a different value than the writer's
    /// session.
    Generated(String),
    /// The table has a column whose name is reserved in undo tables.
    Column(&'static str),
    /// Cascades from this table reach the written table on more paths than a trigger can follow.
    Cascades(TableName),
    /// ON UPDATE CASCADE writes into a key that the undo depends on.
    Overlap {
        /// The table that has both keys.
        table: TableName,
        /// The foreign key that cascades.
        key: String,
        /// The unique or foreign key that shares a column with it.
        other: String,
    },
    /// The lock check needs a BEFORE UPDATE trigger on this table, with which MariaDB rejects inserts that
    /// omit this column.
    EnumWithoutDefault(TableName, String),
}

impl Display for NotUndoable {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        match self {
            NotUndoable::NotTransactional(engine) => {
                write!(f, "its engine is {engine}, not InnoDB")
            }
            NotUndoable::Versioned => {
                f.write_str("it is system-versioned, and its history would retain undone changes")
            }
            NotUndoable::Period => {
                f.write_str("it has a period, and FOR PORTION OF changes cannot be undone")
            }
            NotUndoable::Generated(name) => write!(
                f,
                "its generated column {name} depends on the session (time zone, division precision, \
                 sql_mode or the current date), and could get a different value when rows are restored"
            ),
            NotUndoable::Column(name) => {
                write!(f, "its column name {name} is reserved for the undo log")
            }
            NotUndoable::Cascades(from) => write!(
                f,
                "foreign keys cascade to it from {from} on more paths than the global row lock check can \
                 follow"
            ),
            NotUndoable::Overlap { table, key, other } => write!(
                f,
                "ON UPDATE CASCADE of foreign key {key} of {table} writes into its key {other}, which \
                 global row locks cannot protect"
            ),
            NotUndoable::EnumWithoutDefault(table, column) => write!(
                f,
                "updates cascade to it from {table}, whose ENUM column {column} needs a DEFAULT for the \
                 global row lock trigger"
            ),
        }
    }
}
