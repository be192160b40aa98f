//! For how long a shard keeps images of a table's rows: until no transaction has needed them for a while.
//! Tables that stay within one shard pay nothing for triggers.
//!
//! Who relies on the triggers of a table first notes until when, under the lock under which others take them
//! away ([`super::setup`]), and stops to rely on them long before.

use super::name::undo_table;
use super::setup::{absent, lock, remove, undo_tables, unlock};
use super::table::UndoTable;
use catalog::TableName;
use shard::{ServerConn, ShardError};
use std::time::Duration;

/// Where it is noted.
const NEEDED: &str = "shardwright_sys.imaged";

/// The part of the time for which a proxy relies on what it has noted without noting it again. The rest is
/// for clocks that are set.
const RELIED_ON: u32 = 4;

/// How long a proxy relies on triggers that it has found.
pub fn relied_on(kept: Duration) -> Duration {
    kept / RELIED_ON
}

/// Notes that images are needed. The lock is held.
pub(super) async fn note(
    conn: &mut ServerConn,
    table: &TableName,
    kept: Duration,
) -> Result<(), ShardError> {
    let sql = format!(
        "INSERT INTO {NEEDED} (images, needed_until) VALUES ('{}', NOW() + INTERVAL {} SECOND) \
         ON DUPLICATE KEY UPDATE needed_until = GREATEST(needed_until, VALUES(needed_until))",
        undo_table(table),
        kept.as_secs().max(1)
    );
    conn.run_write(&sql).await.map(drop)
}

/// Undo triggers that proxies may rely on but the shard lacks, as (table, trigger name). Triggers that
/// check foreign keys are not covered.
pub async fn missing_triggers(
    conn: &mut ServerConn,
) -> Result<Vec<(TableName, String)>, ShardError> {
    let mut missing = Vec::new();
    for (images, comment) in undo_tables(conn).await? {
        let Some(table) = UndoTable::noted(&comment) else {
            continue;
        };
        let is_suspect = is_needed(conn, &images).await? && !absent(conn, &table).await?.is_empty();
        // A proxy may be creating or dropping them: confirm under its lock.
        if is_suspect && lock(conn).await? {
            let names = absent(conn, &table).await;
            unlock(conn).await?;
            missing.extend(names?.into_iter().map(|name| (table.clone(), name)));
        }
    }
    Ok(missing)
}

async fn is_needed(conn: &mut ServerConn, images: &str) -> Result<bool, ShardError> {
    let sql =
        format!("SELECT COUNT(*) FROM {NEEDED} WHERE images = '{images}' AND needed_until > NOW()");
    Ok(conn.run(&sql).await?.number() != Some(0))
}

/// Takes triggers and undo tables away that nobody has needed for long. A table that others use just now
/// keeps them.
pub async fn remove_unneeded(conn: &mut ServerConn) -> Result<(), ShardError> {
    for (images, comment) in undo_tables(conn).await? {
        if is_needed(conn, &images).await? || !lock(conn).await? {
            continue;
        }
        // Somebody may have been faster.
        let needed = is_needed(conn, &images).await?;
        let removed = match UndoTable::noted(&comment).filter(|_| !needed) {
            Some(table) => remove(conn, &table).await.map(drop),
            None => Ok(()),
        };
        unlock(conn).await?;
        match removed {
            // A trigger's table is in use.
            Err(ShardError::Server { err, .. }) => {
                tracing::debug!(images, why = err.message, "images are still kept");
            }
            other => other?,
        }
    }
    let old = format!("DELETE FROM {NEEDED} WHERE needed_until < NOW() - INTERVAL 1 DAY");
    conn.run_write(&old).await.map(drop)
}
