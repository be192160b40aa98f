//! The state of a running DDL statement, including conflicts with other DDL on the same objects.

use catalog::{Command, TableName};
use ddl::DdlConflict;

/// The state of the running DDL statement.
#[derive(Debug, Default)]
pub(crate) struct DdlState {
    /// The conflict for which the statement must restart, if any.
    pub conflict: Option<DdlConflict>,
    /// Objects whose undo logs the statement has dropped or outdated, even if it then failed.
    pub outdated_undo_logs: Vec<TableName>,
    /// The command that will add the table of CREATE TABLE ... SELECT to the catalog. Until then only this
    /// session sees the table.
    pub filling: Option<Box<Command>>,
}

/// The values of `shardwright_online_ddl`.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(crate) enum OnlineDdlMode {
    /// Large tables are rebuilt online, and cut over as soon as they are ready.
    #[default]
    Auto,
    /// Tables of any size are rebuilt online, and wait for `shardctl reshard cutover`.
    Postpone,
}
