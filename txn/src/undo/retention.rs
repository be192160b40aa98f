//! Retention of undo tables and triggers. They are dropped once no transaction has needed them for a while,
//! so tables that only single-shard transactions write have no trigger overhead. While undo logs are set up
//! ahead of time ([`super::policy`]), the proxies renew all of them instead.
//!
//! Before relying on a table's triggers, a proxy records an expiry time, under the lock that also covers
//! dropping them ([`super::setup`]). It stops relying on them well before that time.

use super::name::undo_table;
use super::setup::{absent, lock, remove, texts, undo_tables, unlock};
use super::table::UndoTable;
use catalog::TableName;
use shard::{ServerConn, ShardError};
use std::collections::BTreeSet;
use std::time::Duration;

/// The table of expiry times.
const EXPIRY_TABLE: &str = "shardwright_sys.imaged";

/// A proxy renews the expiry time after this fraction (1/n) of the retention period. The rest is a margin for
/// clock adjustments.
const TRUST_DIVISOR: u32 = 4;

/// Returns how long a proxy may rely on triggers that it has verified.
pub fn trust_period(retention: Duration) -> Duration {
    retention / TRUST_DIVISOR
}

/// Extends the expiry time of a table's undo log. The caller holds the setup lock.
pub(super) async fn note(
    conn: &mut ServerConn,
    table: &TableName,
    retention: Duration,
) -> Result<(), ShardError> {
    let sql = format!(
        "INSERT INTO {EXPIRY_TABLE} (images, needed_until) VALUES ('{}', NOW() + INTERVAL {} SECOND) \
         ON DUPLICATE KEY UPDATE needed_until = GREATEST(needed_until, VALUES(needed_until))",
        undo_table(table),
        retention.as_secs().max(1)
    );
    conn.run_write(&sql).await.map(drop)
}

/// Deletes the expiry time of a table's undo log, so that only a complete undo log has one. The caller holds
/// the setup lock.
pub(super) async fn forget(conn: &mut ServerConn, table: &TableName) -> Result<(), ShardError> {
    let sql = format!(
        "DELETE FROM {EXPIRY_TABLE} WHERE images = '{}'",
        undo_table(table)
    );
    conn.run_write(&sql).await.map(drop)
}

/// Returns true if the expiry time of a table's undo log needs no renewal yet.
pub(super) async fn is_fresh(
    conn: &mut ServerConn,
    table: &TableName,
    retention: Duration,
) -> Result<bool, ShardError> {
    let sql = format!(
        "SELECT COUNT(*) FROM {EXPIRY_TABLE} WHERE images = '{}' \
         AND needed_until > NOW() + INTERVAL {} SECOND",
        undo_table(table),
        retention.saturating_sub(trust_period(retention)).as_secs()
    );
    Ok(conn.run(&sql).await?.number() == Some(1))
}

/// Extends the expiry time of every undo log that has not expired, and removes their tables from `tables`.
/// Returns false, and does neither, if another proxy holds the setup lock for too long.
pub async fn renew_all(
    conn: &mut ServerConn,
    retention: Duration,
    tables: &mut Vec<TableName>,
) -> Result<bool, ShardError> {
    if !lock(conn).await? {
        return Ok(false);
    }
    let renew = format!(
        "UPDATE {EXPIRY_TABLE} SET needed_until = GREATEST(needed_until, NOW() + INTERVAL {} SECOND) \
         WHERE needed_until > NOW()",
        retention.as_secs()
    );
    let renewed = conn.run_write(&renew).await;
    unlock(conn).await?;
    renewed?;
    let list = format!("SELECT images FROM {EXPIRY_TABLE} WHERE needed_until > NOW()");
    let retained = BTreeSet::from_iter(texts(conn, &list).await?.concat());
    tables.retain(|table| !retained.contains(&undo_table(table)));
    Ok(true)
}

/// Undo triggers that proxies may rely on but the shard lacks, as (table, trigger name). Triggers that
/// check foreign keys are not covered.
pub async fn missing_triggers(
    conn: &mut ServerConn,
) -> Result<Vec<(TableName, String)>, ShardError> {
    let mut missing = Vec::new();
    for (log_table, comment) in undo_tables(conn).await? {
        let Some(table) = UndoTable::from_comment(&comment) else {
            continue;
        };
        let is_suspect =
            is_needed(conn, &log_table).await? && !absent(conn, &table).await?.is_empty();
        // A proxy may be creating or dropping them: confirm under its lock.
        if is_suspect && lock(conn).await? {
            let names = absent(conn, &table).await;
            unlock(conn).await?;
            missing.extend(names?.into_iter().map(|name| (table.clone(), name)));
        }
    }
    Ok(missing)
}

async fn is_needed(conn: &mut ServerConn, log_table: &str) -> Result<bool, ShardError> {
    let sql = format!(
        "SELECT COUNT(*) FROM {EXPIRY_TABLE} WHERE images = '{log_table}' AND needed_until > NOW()"
    );
    Ok(conn.run(&sql).await?.number() != Some(0))
}

/// Drops expired undo tables and their triggers. Tables that are in use are skipped.
pub async fn remove_unneeded(conn: &mut ServerConn) -> Result<(), ShardError> {
    for (log_table, comment) in undo_tables(conn).await? {
        if is_needed(conn, &log_table).await? || !lock(conn).await? {
            continue;
        }
        // Another proxy may have renewed the expiry time before we got the lock.
        let needed = is_needed(conn, &log_table).await?;
        let removed = match UndoTable::from_comment(&comment).filter(|_| !needed) {
            Some(table) => remove(conn, &table).await.map(drop),
            None => Ok(()),
        };
        unlock(conn).await?;
        match removed {
            // A trigger's table is in use.
            Err(ShardError::Server { err, .. }) => {
                tracing::debug!(
                    log_table,
                    why = err.message,
                    "cannot drop an unused undo table and its \
                    triggers yet"
                );
            }
            other => other?,
        }
    }
    let old = format!("DELETE FROM {EXPIRY_TABLE} WHERE needed_until < NOW() - INTERVAL 1 DAY");
    conn.run_write(&old).await.map(drop)
}
