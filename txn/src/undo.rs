//! Compensation: undoes a participant's provisional commit from an undo log on the shard itself.
//!
//! A table that a participant writes has an *undo table* and three triggers that record the before and after
//! image of each changed row, in order. The triggers log only while the connection has `@shardwright_gid`
//! set. The log therefore holds the exact effect of any statement (an upsert, a LOAD DATA, a DELETE with a
//! subquery), including the values of NOW() and UUID(). The same triggers enforce *global row locks*, which
//! keep other writers away from rows that may still be undone.
//!
//! Most of the module does no I/O: [`UndoTable`] generates the DDL, and [`Compensation`] returns the next
//! statement and consumes its response. [`setup`] and [`driver`] do the I/O.

mod bulk_insert;
mod cascade_delete;
mod cascade_graph;
mod cascade_locks;
mod cascade_update;
mod column;
mod compensation;
pub mod compensation_records;
mod constraint_checks;
pub mod driver;
mod entry;
mod existing_triggers;
mod foreign_key_locks;
mod global_row_lock;
mod key_overlap;
mod lock_bypass;
mod lock_procedure;
pub mod lock_records;
pub mod log_purge;
mod logged_tables;
pub mod maintenance_writes;
mod name;
pub mod policy;
pub mod provisional_deletes;
pub mod purge_queue;
mod purge_turn;
mod queries;
pub mod recovery;
mod restrictions;
mod resume_points;
pub mod retention;
pub mod setup;
mod setup_lock;
mod statements;
mod table;
mod table_metadata;
mod triggers;
mod update_ignore;

pub use compensation::{Compensation, ConflictPolicy, UndoOutcome, UndoResponse, UndoStep};
pub use lock_procedure::is_killed_by_lock_check;
pub use logged_tables::LoggedTables;
pub use name::{before_images, is_undo_trigger};
pub use restrictions::NotUndoable;
pub use setup::IsStable;
pub use table::UndoTable;

/// Session settings for connections that create undo tables and triggers or apply the undo log. Every value
/// that a column can hold passes unchanged: none is silently truncated or altered by a trigger of its table.
pub const SESSION: [&str; 3] = [
    "SET SESSION sql_mode = 'STRICT_ALL_TABLES,ALLOW_INVALID_DATES,NO_AUTO_VALUE_ON_ZERO', \
     time_zone = '+00:00', foreign_key_checks = 1, unique_checks = 1, innodb_lock_wait_timeout = 2, \
     wait_timeout = 10, sql_big_selects = 1, sql_safe_updates = 0, \
     sql_select_limit = 18446744073709551615, @shardwright_undoing = 1",
    "SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED",
    // A DELETE with a table alias needs a default database.
    "USE shardwright_sys",
];
