//! Retention of undo tables and triggers. They are dropped once no transaction has needed them for a while,
//! so tables that only single-shard transactions write have no trigger overhead. While undo logs are set up
//! ahead of time ([`super::policy`]), the proxies renew all of them instead.
//!
//! Before relying on a table's triggers, a proxy records an expiry time, under the lock that also covers
//! dropping them ([`super::setup`]). It stops relying on them well before that time.

use super::existing_triggers::ExistingTrigger;
use super::name::{self, undo_table};
use super::queries::{system_table_comment, system_tables};
use super::setup::{has_undo_tables, remove};
use super::setup_lock::{Patience, locked};
use super::table::UndoTable;
use catalog::TableName;
use shard::{ServerConn, ShardError};
use std::collections::{BTreeMap, BTreeSet};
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
pub async fn renew_all(
    conn: &mut ServerConn,
    retention: Duration,
    tables: &mut Vec<TableName>,
) -> Result<(), ShardError> {
    let renew = format!(
        "UPDATE {EXPIRY_TABLE} SET needed_until = NOW() + INTERVAL {} SECOND \
         WHERE needed_until > NOW() AND needed_until < NOW() + INTERVAL {} SECOND",
        retention.as_secs(),
        retention.as_secs() - trust_period(retention).as_secs() / 4
    );
    conn.run_write(&renew).await?;
    let retained = retained(conn, "TRUE").await?;
    tables.retain(|table| !retained.contains(&undo_table(table)));
    Ok(())
}

/// Returns the names of the undo tables that satisfy a condition and have not expired.
async fn retained(conn: &mut ServerConn, condition: &str) -> Result<BTreeSet<String>, ShardError> {
    let sql =
        format!("SELECT images FROM {EXPIRY_TABLE} WHERE needed_until > NOW() AND {condition}");
    Ok(BTreeSet::from_iter(conn.rows_of(&sql).await?.concat()))
}

async fn is_retained(conn: &mut ServerConn, log_table: &str) -> Result<bool, ShardError> {
    Ok(!retained(conn, &format!("images = '{log_table}'"))
        .await?
        .is_empty())
}

async fn base_table(
    conn: &mut ServerConn,
    log_table: &str,
) -> Result<Option<TableName>, ShardError> {
    let comment = system_table_comment(conn, log_table).await?;
    Ok(comment.and_then(|comment| UndoTable::from_comment(&comment)))
}

/// Returns the undo tables whose base table has all its logging triggers, in one query.
async fn fully_logged(conn: &mut ServerConn) -> Result<BTreeSet<String>, ShardError> {
    let sql = format!(
        "SELECT EVENT_OBJECT_SCHEMA, EVENT_OBJECT_TABLE, TRIGGER_NAME FROM information_schema.TRIGGERS \
         WHERE EVENT_OBJECT_SCHEMA <> '{}' AND ACTION_TIMING = 'AFTER'",
        name::SCHEMA
    );
    let mut triggers: BTreeMap<TableName, Vec<String>> = BTreeMap::new();
    for row in conn.rows_of(&sql).await? {
        let [database, table, trigger] = <[String; 3]>::try_from(row).unwrap_or_default();
        let table = TableName::new(database.as_str(), table.as_str());
        triggers.entry(table).or_default().push(trigger);
    }
    triggers.retain(|table, names| {
        name::EVENTS
            .iter()
            .all(|event| names.contains(&name::trigger(table, event)))
    });
    Ok(triggers.keys().map(undo_table).collect())
}

/// Logging triggers that proxies may rely on but the shard lacks, as (table, trigger name).
pub async fn missing_triggers(
    conn: &mut ServerConn,
) -> Result<Vec<(TableName, String)>, ShardError> {
    let mut missing = Vec::new();
    if !has_undo_tables(conn).await? {
        return Ok(missing);
    }
    let mut suspects = retained(conn, "TRUE").await?;
    if !suspects.is_empty() {
        let complete = fully_logged(conn).await?;
        suspects.retain(|log_table| !complete.contains(log_table));
    }
    for log_table in suspects {
        let Some(table) = base_table(conn, &log_table).await? else {
            continue;
        };
        let absent = async |conn: &mut ServerConn| {
            let existing = ExistingTrigger::read(conn, [&table]).await?;
            let mut names = Vec::from(name::EVENTS.map(|event| name::trigger(&table, event)));
            names.retain(|name| !existing.iter().any(|trigger| trigger.name == *name));
            let matters = !names.is_empty()
                && is_retained(conn, &log_table).await?
                && !schema::read::columns_of(conn, &table).await?.is_empty();
            Ok(if matters { names } else { Vec::new() })
        };
        // A proxy may be creating or dropping them: confirm under its lock.
        if !absent(conn).await?.is_empty() {
            let names = locked(conn, &table, Patience::Wait, absent).await?;
            missing.extend(
                names
                    .into_iter()
                    .flatten()
                    .map(|name| (table.clone(), name)),
            );
        }
    }
    Ok(missing)
}

/// Drops expired undo tables and their triggers. Tables that are in use are skipped.
pub async fn remove_unneeded(conn: &mut ServerConn) -> Result<(), ShardError> {
    // Once its row is gone, only the setup can renew an undo log.
    conn.run_write(&format!(
        "DELETE FROM {EXPIRY_TABLE} WHERE needed_until <= NOW()"
    ))
    .await?;
    let retained = retained(conn, "TRUE").await?;
    let all = BTreeSet::from_iter(system_tables(conn, "undo").await?);
    for log_table in all.difference(&retained) {
        let Some(table) = base_table(conn, log_table).await? else {
            continue;
        };
        let work = async |conn: &mut ServerConn| {
            let row = format!("SELECT 1 FROM {EXPIRY_TABLE} WHERE images = '{log_table}'");
            if conn.rows_of(&row).await?.is_empty() {
                remove(conn, &table).await?;
            }
            Ok(())
        };
        match locked(conn, &table, Patience::Yield, work).await {
            // A trigger's table is in use.
            Err(ShardError::Server { err, .. }) => {
                tracing::debug!(
                    log_table,
                    why = err.message,
                    "cannot drop an unused undo log yet"
                );
            }
            other => drop(other?),
        }
    }
    Ok(())
}
