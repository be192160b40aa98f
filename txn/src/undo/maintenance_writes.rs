//! Lets maintenance write to undo-logged tables that no transaction uses, without dropping their triggers.

use super::name::{PROVISIONAL, UNDOING, undo_table};
use super::queries::values_if_exists;
use catalog::TableName;
use shard::{ServerConn, ShardError};

/// Returns true if a provisional commit on this shard has changed the table, and may still be undone.
pub async fn has_provisional_changes(
    conn: &mut ServerConn,
    table: &TableName,
) -> Result<bool, ShardError> {
    let sql = format!(
        "SELECT 1 FROM {PROVISIONAL} JOIN {} ON undo_gid = provisional.gid LIMIT 1",
        undo_table(table)
    );
    Ok(!values_if_exists(conn, &sql).await?.is_empty())
}

/// Makes the undo triggers skip the global row lock check on this connection. That is safe only on tables
/// without user triggers, and while they have no provisional changes and no other writer.
pub async fn skip_lock_checks(conn: &mut ServerConn) -> Result<(), ShardError> {
    // The triggers reject inserts if both unique_checks and foreign_key_checks are off.
    let sql = format!("SET {UNDOING} = 1, SESSION unique_checks = 1");
    conn.run(&sql).await.map(drop)
}
