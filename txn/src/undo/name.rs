//! Names of the undo tables, triggers, variables and account on a shard.

use catalog::TableName;
use sql::ident::quote_qualified;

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

/// The definer's privileges on a lock table.
pub(super) const LOCK_TABLE_PRIVILEGES: &str = "SELECT, INSERT, UPDATE, DELETE";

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
/// on it fails with ER_NO_SUCH_TABLE if the table has no undo log.
pub fn before_images(table: &TableName) -> String {
    format!(
        "(SELECT k.* FROM {PROVISIONAL} AS p JOIN {} AS k ON k.undo_gid = p.gid \
         WHERE k.undo_op IN ('delete', 'before')) AS before_images",
        undo_table(table)
    )
}

/// Returns the qualified name of the lock table that belongs to an undo table.
pub(super) fn lock_table_of(undo_table: &str) -> String {
    undo_table.replacen(".undo_", ".guard_", 1)
}

pub(super) fn trigger(table: &TableName, event: &str) -> String {
    format!("{PREFIX}{event}_{:016x}", table_hash(table))
}

/// Returns the name of the trigger with this text that serves the foreign keys of `table`. The trigger may be
/// on another table.
pub(super) fn link_trigger(table: &TableName, text: &str) -> String {
    trigger(table, &format!("link_{:016x}", number(text.bytes())))
}

/// A LIKE pattern for the foreign key triggers that serve one table, or any table.
pub(super) fn link_triggers(table: Option<&TableName>) -> String {
    let end = table.map(|t| format!("{:016x}", table_hash(t)));
    format!("{PREFIX}link_%{}", end.unwrap_or_default())
}

/// A LIKE pattern for the names of all undo triggers.
pub(super) fn all_triggers() -> String {
    format!("{PREFIX}%")
}

/// Statements that revoke the definer's privileges on a table's undo table and lock table.
pub(super) fn revoke_on_system_tables(table: &TableName) -> [String; 2] {
    let lock_table = lock_table_of(&undo_table(table));
    [
        format!("REVOKE {LOCK_TABLE_PRIVILEGES} ON {lock_table} FROM {DEFINER}"),
        format!("REVOKE INSERT ON {} FROM {DEFINER}", undo_table(table)),
    ]
}

/// Statements that revoke the definer's privileges on the table itself.
pub(super) fn revoke_on(table: &TableName) -> [String; 2] {
    let changed = quote_qualified(&table.database, &table.table);
    ["SELECT, TRIGGER", "UPDATE"].map(|what| format!("REVOKE {what} ON {changed} FROM {DEFINER}"))
}
