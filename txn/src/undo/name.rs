//! Names of what belongs to undo on a shard.

use catalog::TableName;
use sql::ident::quote_qualified;

/// The database of the proxies on every shard.
pub(super) const SCHEMA: &str = "shardwright_sys";
/// Transactions that have committed on a shard and may have to be undone there.
pub(super) const PROVISIONAL: &str = "shardwright_sys.provisional";
/// The user variable that holds the transaction's number, 16 bytes, while a connection's changes are to be
/// kept; NULL otherwise.
pub(super) const GID: &str = "@shardwright_gid";
/// The user variable that is 1 while statements change numbers by an amount only (`n = n + 5`).
pub(super) const RELATIVE: &str = "@shardwright_relative";
/// The user variable that is 1 on connections that undo.
pub(super) const UNDOING: &str = "@shardwright_undoing";

/// Whose rights the triggers have: an account as which nobody can log in.
pub(super) const DEFINER: &str = "`shardwright_undo`@`shardwright_undo`";

/// What it may do with a guard table.
pub(super) const ON_GUARD: &str = "SELECT, INSERT, UPDATE, DELETE";

/// A table with images has a trigger behind each of these.
pub(super) const EVENTS: [&str; 3] = ["insert", "update", "delete"];

/// What names of undo tables and triggers begin with.
const PREFIX: &str = "shardwright_undo_";

/// True for triggers that keep images: no client is shown them.
pub fn is_of_undo(trigger: &str) -> bool {
    let start = trigger.get(..PREFIX.len());
    start.is_some_and(|p| p.eq_ignore_ascii_case(PREFIX))
}

/// A number of 64 bits for a text that does not fit in a name (FNV-1a); every proxy finds the same.
pub(super) fn number(text: impl Iterator<Item = u8>) -> u64 {
    text.fold(0xcbf2_9ce4_8422_2325, |hash, b| {
        (hash ^ u64::from(b)).wrapping_mul(0x0100_0000_01b3)
    })
}

/// What the names of a table's undo table and triggers end with.
pub(super) fn of_table(table: &TableName) -> u64 {
    let database = table.database.bytes();
    number(database.chain([0]).chain(table.table.bytes()))
}

/// The undo table of a table, as statements write it.
pub(super) fn undo_table(table: &TableName) -> String {
    format!("{SCHEMA}.undo_{:016x}", of_table(table))
}

/// The guard table that goes with an undo table.
pub(super) fn guard_table(undo_table: &str) -> String {
    undo_table.replacen(".undo_", ".guard_", 1)
}

pub(super) fn trigger(table: &TableName, event: &str) -> String {
    format!("{PREFIX}{event}_{:016x}", of_table(table))
}

/// The name of a trigger with this text that serves the foreign keys of a table, on whatever table it is.
pub(super) fn link_trigger(table: &TableName, text: &str) -> String {
    trigger(table, &format!("link_{:016x}", number(text.bytes())))
}

/// A pattern for such names: those because of one table, or of any.
pub(super) fn link_triggers(table: Option<&TableName>) -> String {
    let end = table.map(|t| format!("{:016x}", of_table(t)));
    format!("{PREFIX}link_%{}", end.unwrap_or_default())
}

/// A pattern for the names of all of undo's triggers.
pub(super) fn all_triggers() -> String {
    format!("{PREFIX}%")
}

/// Takes away from the triggers' account what it had on the undo table and the guard table of a table.
pub(super) fn revoke_beside(table: &TableName) -> [String; 2] {
    let guard = guard_table(&undo_table(table));
    [
        format!("REVOKE {ON_GUARD} ON {guard} FROM {DEFINER}"),
        format!("REVOKE INSERT ON {} FROM {DEFINER}", undo_table(table)),
    ]
}

/// The same on the table itself.
pub(super) fn revoke_on(table: &TableName) -> [String; 2] {
    let changed = quote_qualified(&table.database, &table.table);
    ["SELECT, TRIGGER", "UPDATE"].map(|what| format!("REVOKE {what} ON {changed} FROM {DEFINER}"))
}
