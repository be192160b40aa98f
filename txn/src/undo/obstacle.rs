//! Why a table cannot be undone.

use catalog::TableName;
use std::fmt::{Display, Formatter, Result};

/// What keeps a table from being written on a shard that is not the transaction's home.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NotUndoable {
    /// No primary key of whole columns: a changed row cannot be found again.
    NoPrimaryKey,
    /// Not a table of InnoDB: what it holds does not belong to transactions.
    NotTransactional(String),
    /// WITH SYSTEM VERSIONING: its history would keep what is undone.
    Versioned,
    /// It has a period, and triggers see the changes of FOR PORTION OF in another order than they happen.
    Period,
    /// This generated column is stored, and the undo's session may compute another value than the writer's.
    Generated(String),
    /// It has a column of a name that undo tables have for themselves.
    Column(&'static str),
    /// A trigger of the table does more than assign columns, and would do so again when rows are put back.
    Trigger(String),
    /// Cascades from this table come to it on more ways than a trigger can follow.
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
    /// The guard needs a trigger in front of the updates of a table, with which MariaDB refuses inserts that
    /// leave out this column.
    EnumWithoutDefault(TableName, String),
}

impl Display for NotUndoable {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        match self {
            NotUndoable::NoPrimaryKey => f.write_str("it has no primary key of whole columns"),
            NotUndoable::NotTransactional(engine) => {
                write!(f, "its engine is {engine}, not InnoDB")
            }
            NotUndoable::Versioned => {
                f.write_str("it is system-versioned, and its history would keep what is undone")
            }
            NotUndoable::Period => {
                f.write_str("it has a period, and changes FOR PORTION OF it cannot be undone")
            }
            NotUndoable::Generated(name) => write!(
                f,
                "its generated column {name} depends on the session (time zone, precision of division, \
                 sql_mode or the date), and could get another value when rows are put back"
            ),
            NotUndoable::Column(name) => {
                write!(f, "undo has another use for the name of its column {name}")
            }
            NotUndoable::Cascades(from) => write!(
                f,
                "foreign keys cascade to it from {from} on more ways than the write guard can follow"
            ),
            NotUndoable::Overlap { table, key, other } => write!(
                f,
                "ON UPDATE CASCADE of foreign key {key} of {table} writes into its key {other}, where the \
                 write guard cannot follow"
            ),
            NotUndoable::EnumWithoutDefault(table, column) => write!(
                f,
                "updates cascade to it from {table}, whose ENUM column {column} needs a DEFAULT for the \
                 write guard's trigger"
            ),
            NotUndoable::Trigger(name) => {
                write!(
                    f,
                    "it has a trigger, {name}, which does more than assign columns of its row, and would \
                     run again when rows are put back"
                )
            }
        }
    }
}
