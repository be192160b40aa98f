//! Finds rows that a provisional commit has deleted, or whose values it has replaced. No lock shows them, but
//! an undo would bring them back, so their unique values are not free yet.

use super::lock_records::{COMMITTED, signal_name};
use super::name::{PROVISIONAL, undo_table, with_generated};
use catalog::TableName;
use errors::number::{ER_BAD_FIELD_ERROR, ER_NO_SUCH_TABLE};
use shard::{ServerConn, ShardError};

/// Whether a shard has rows that satisfy a condition, at one instant.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum RowPresence {
    /// There is none, and no undo can restore one.
    Absent,
    /// A committed row exists.
    Present,
    /// An undecided or aborted transaction has removed one.
    InDoubt,
}

/// Where [`row_presence`] searches.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PresenceScope {
    /// Only the undo log.
    UndoLog,
    /// Also the table, in the same snapshot, so that a row cannot slip from one to the other.
    UndoLogAndTable,
}

/// Searches for rows of `table`. `conn` must come from [`super::driver::connect`]. A table without an undo
/// log is not read at all. `generated` has the select items for the generated columns in `condition`.
pub async fn row_presence(
    conn: &mut ServerConn,
    table: &TableName,
    generated: &[String],
    condition: &str,
    scope: PresenceScope,
) -> Result<RowPresence, ShardError> {
    let log = with_generated(undo_table(table), generated);
    let committed = signal_name(COMMITTED, "undo_gid");
    let in_table = if scope == PresenceScope::UndoLogAndTable {
        format!(
            "EXISTS (SELECT 1 FROM {} WHERE {condition})",
            table.quoted()
        )
    } else {
        "0".to_string()
    };
    let sql = format!(
        "SELECT IF(EXISTS (SELECT 1 FROM {log} WHERE undo_op IN ('delete', 'before') AND ({condition}) \
         AND undo_gid IN (SELECT gid FROM {PROVISIONAL}) AND IS_FREE_LOCK({committed})), 2, {in_table})"
    );
    match conn.run(&sql).await {
        Ok(result) => Ok(match result.number() {
            Some(0) => RowPresence::Absent,
            Some(1) => RowPresence::Present,
            _ => RowPresence::InDoubt,
        }),
        Err(ShardError::Server { err, .. })
            // The undo table is left over from an older definition, and no longer written.
            if [ER_NO_SUCH_TABLE, ER_BAD_FIELD_ERROR].contains(&err.code) =>
        {
            Ok(RowPresence::Absent)
        }
        Err(e) => Err(e),
    }
}
