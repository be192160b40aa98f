//! Names of the undo tables, triggers, variables and account on a shard.

use catalog::TableName;
use errors::{ClientError, TransactionError};
use sql::literal::quote_string;

/// The proxies' system database on every shard.
pub(super) const SCHEMA: &str = "shardwright_sys";
/// The table of transactions that have committed provisionally on a shard and may have to be undone.
pub(super) const PROVISIONAL: &str = "shardwright_sys.provisional";
/// The user variable that holds the 16-byte gid while a connection's changes are to be logged; NULL
/// otherwise.
pub(super) const GID: &str = "@shardwright_gid";
/// The user variable that is 1 while statements only add deltas to numbers (`n = n + 5`).
pub(super) const RELATIVE: &str = "@shardwright_relative";
/// The user variable that is 1 on undo connections.
pub(super) const UNDOING: &str = "@shardwright_undoing";

/// The definer of the triggers: a locked account.
pub(super) const DEFINER: &str = "`shardwright_undo`@`shardwright_undo`";

/// The table of lock records.
pub(super) const LOCK_TABLE: &str = "shardwright_sys.row_lock";
/// Suffix of the lock key of a new parent. Readers insert their fences on either side of it.
pub(super) const NEW_PARENT: &str = "x'0200000000000000'";

/// Columns that an undo table has in addition to those of its base table.
pub(super) const SYSTEM_COLUMNS: [&str; 4] = ["undo_gid", "undo_seq", "undo_op", "undo_relative"];
/// Overrides the session's `sql_select_limit`.
pub(super) const ALL_ROWS: &str = "LIMIT 18446744073709551615";

/// An undo-logged table has an AFTER trigger for each of these events.
pub(super) const EVENTS: [&str; 3] = ["insert", "update", "delete"];

/// Name prefix of the undo triggers.
const PREFIX: &str = "shardwright_undo_";

/// Returns true for the name of an undo trigger. These triggers are hidden from clients.
pub fn is_undo_trigger(trigger: &str) -> bool {
    let start = trigger.get(..PREFIX.len());
    start.is_some_and(|p| p.eq_ignore_ascii_case(PREFIX))
}

/// A 64-bit FNV-1a hash, for strings that do not fit in a name. Every proxy computes the same value.
pub(super) fn number(text: impl Iterator<Item = u8>) -> u64 {
    text.fold(0xcbf2_9ce4_8422_2325, |hash, b| {
        (hash ^ u64::from(b)).wrapping_mul(0x0100_0000_01b3)
    })
}

/// The hash that ends the names of a table's undo table and triggers.
pub(super) fn table_hash(table: &TableName) -> u64 {
    let database = table.database.bytes();
    number(database.chain([0]).chain(table.table.bytes()))
}

/// Returns the qualified name of a table's undo table.
pub(super) fn undo_table(table: &TableName) -> String {
    format!("{SCHEMA}.undo_{:016x}", table_hash(table))
}

/// Returns a derived table, with the columns of `table`, of the rows that an undo may still restore. A query
/// on it fails with ER_NO_SUCH_TABLE if the table has no undo log. `generated` has the select items for the
/// generated columns that are needed.
pub fn before_images(table: &TableName, generated: &[String]) -> String {
    let logged = format!(
        "(SELECT k.* FROM {PROVISIONAL} AS p JOIN {} AS k ON k.undo_gid = p.gid \
         WHERE k.undo_op IN ('delete', 'before')) AS before_images",
        undo_table(table)
    );
    with_generated(logged, generated)
}

/// Adds columns to a table reference. Each select item may use those before it.
pub(super) fn with_generated(rows: String, items: &[String]) -> String {
    items.iter().fold(rows, |rows, item| {
        format!("(SELECT *, {item} FROM {rows}) AS computed")
    })
}

pub(super) fn trigger(table: &TableName, kind: &str) -> String {
    format!("{PREFIX}{kind}_{:016x}", table_hash(table))
}

/// Returns true if the trigger belongs to the undo log of `table`. It may be on another table.
pub(super) fn serves(trigger: &str, table: &TableName) -> bool {
    let rest = trigger.strip_prefix(PREFIX).unwrap_or_default();
    !rest.starts_with("fence_") && rest.ends_with(&format!("_{:016x}", table_hash(table)))
}

pub(super) fn is_link_trigger(trigger: &str) -> bool {
    trigger.starts_with(&format!("{PREFIX}link_"))
}

/// Returns an identifier that changes with the body of a trigger or procedure.
pub(super) fn version(body: &str) -> String {
    format!("v{:016x}", number(body.bytes()))
}

/// SQL that raises an error.
pub(super) fn signal(error: TransactionError) -> String {
    let error = ClientError::from(error);
    format!(
        "SIGNAL SQLSTATE '{}' SET MYSQL_ERRNO = {}, MESSAGE_TEXT = {}; ",
        error.code().sqlstate,
        error.code().number,
        quote_string(&error.to_string())
    )
}
