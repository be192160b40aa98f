//! Undoes the committed part of a transaction on one shard, from images that the shard itself has kept.
//!
//! A table that a transaction writes on a shard that is not its home has an *undo table* beside it and three
//! triggers that copy what changes: the row before, the row after, in the order in which it happened. They do
//! so only while the connection has the variable `@shardwright_gid`; so whatever the statement was, an
//! upsert, a LOAD DATA, a DELETE with a subquery, its exact effect is there, with the values that NOW() and
//! UUID() had. The same triggers keep other writers away from rows that may be undone yet.
//!
//! Most of it is text and decisions: [`UndoTable`] writes the definitions, [`Compensation`] says what to
//! run next and reads the answers; [`setup`] and [`driver`] do the I/O.

mod all_clear;
mod assigned;
mod bulk;
mod column;
mod compensation;
pub mod driver;
mod entry;
pub mod finish;
mod generated;
mod guard;
mod imaged;
mod lineage;
mod links;
pub mod marks;
mod name;
pub mod needed;
mod obstacle;
mod overlap;
pub mod recovery;
mod related;
pub mod setup;
mod skipped;
mod statements;
mod surroundings;
mod table;
mod triggers;
mod unchecked;
mod walk;

pub use compensation::{Compensation, Others, UndoAnswer, UndoStep, Undone};
pub use guard::is_killed_by_guard;
pub use imaged::Imaged;
pub use name::is_of_undo;
pub use obstacle::NotUndoable;
pub use related::IsAtRest;
pub use table::{Cascade, Surroundings, UndoTable};

/// Settings of a connection that defines undo tables and triggers, or undoes: every value that a column can
/// hold passes unchanged, and none is shortened in silence or changed by a trigger of its table.
pub const SESSION: [&str; 3] = [
    "SET SESSION sql_mode = 'STRICT_ALL_TABLES,ALLOW_INVALID_DATES,NO_AUTO_VALUE_ON_ZERO', \
     time_zone = '+00:00', foreign_key_checks = 1, unique_checks = 1, innodb_lock_wait_timeout = 2, \
     wait_timeout = 10, sql_big_selects = 1, sql_safe_updates = 0, \
     sql_select_limit = 18446744073709551615, @shardwright_undoing = 1",
    "SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED",
    // Servers want one where a DELETE names an alias.
    "USE shardwright_sys",
];
