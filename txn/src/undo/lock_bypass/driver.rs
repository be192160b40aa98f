//! Grants the lock-check bypass on a shard for as long as it has undo tables. One proxy does this for all.

use super::{LockBypass, first_lock_record, grant_all};
use crate::undo::driver::connect;
use crate::undo::name::{self, lock_table_of};
use crate::undo::setup::{sys_tables, undo_tables};
use crate::undo::table::UndoTable;
use catalog::TableName;
use shard::account::lock_name;
use shard::{Login, ServerConn, ShardError};
use sql::ident::quote_string;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use tokio::sync::Notify;

/// How long one statement grants the bypass. A table whose lock records are deleted meanwhile waits for the
/// next round.
const HELD: Duration = Duration::from_secs(1);
/// Pause after lock records have appeared. A transaction that ends the bypass waits a few milliseconds, so
/// this should be rare.
const PAUSE_AFTER_LOCKS: Duration = Duration::from_millis(250);
/// With many tables, both periods grow to this multiple of the time taken to check them, up to `ROUND_MAX`.
const REST_FACTOR: u32 = 20;
const ROUND_MAX: Duration = Duration::from_secs(5);
/// How long one connection is used. By then the shard may have a new primary or be removed.
const TERM: Duration = Duration::from_secs(60);
/// Retry interval after a failure, or while another proxy grants the bypass.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);
/// Maximum number of tables per shard that get the bypass. Each takes two short queries, during which there
/// is no bypass.
const TABLES_MAX: usize = 256;
/// Time limit of the search for a lock record. Deleted records pile up while old snapshots retain them, and
/// transactions wait for that search.
const SEARCH_S: f32 = 0.05;

/// The granting connection never waits for a lock and stays out of the slow query log.
const SETTINGS: &str = "SET SESSION innodb_lock_wait_timeout = 0, lock_wait_timeout = 0, autocommit = 1, \
                        max_statement_time = 0, long_query_time = 60";
/// Dirty reads let the search find lock records of open transactions, so that the locking read rarely hits
/// one. If it does and the record is rolled back, the record's transaction keeps a lock on the gap into which
/// others insert theirs.
const ISOLATION: &str = "SET SESSION TRANSACTION ISOLATION LEVEL READ UNCOMMITTED";

/// Runs for the lifetime of the proxy. `has_undo_log` signals that the shard has undo tables.
pub(in crate::undo) async fn run(login: &dyn Fn() -> Option<Login>, has_undo_log: &Notify) {
    loop {
        has_undo_log.notified().await;
        while let Some(login) = login() {
            // A frozen server never finishes the statement, and the shard may get a new primary.
            let ended = tokio::time::timeout(2 * TERM, term(&login)).await;
            match ended.unwrap_or(Ok(true)) {
                Ok(true) => {}
                Ok(false) => break,
                Err(error) => {
                    tracing::debug!(%error, "cannot grant the lock-check bypass; writers check global row \
                        locks on every write");
                    break;
                }
            }
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

/// Grants the bypass over one connection for `TERM`. Returns false if there are no undo tables or another
/// proxy grants it.
async fn term(login: &Login) -> Result<bool, ShardError> {
    let (mut conn, began) = (connect(login).await?, Instant::now());
    // The previous term's connection may still be closing.
    let take_lock = format!("SELECT GET_LOCK({}, 1)", lock_name("bypass"));
    if conn.run(&take_lock).await?.number() != Some(1) {
        return Ok(false);
    }
    conn.run(SETTINGS).await?;
    conn.run(ISOLATION).await?;
    while began.elapsed() < TERM {
        let asked = Instant::now();
        let log_tables = undo_tables(&mut conn).await?;
        if log_tables.is_empty() {
            return Ok(false);
        }
        let (lock_tables, granted_at) = (candidates(&mut conn, &log_tables).await?, Instant::now());
        let rest = (asked.elapsed() * REST_FACTOR).min(ROUND_MAX);
        if !lock_tables.is_empty() {
            conn.run(&grant_all(&lock_tables, HELD.max(rest))).await?;
        }
        if granted_at.elapsed() < HELD.max(rest) {
            tokio::time::sleep(PAUSE_AFTER_LOCKS.max(rest)).await;
        }
    }
    Ok(true)
}

/// Returns the lock tables that appear to have no lock records.
async fn candidates(
    conn: &mut ServerConn,
    log_tables: &[(String, String)],
) -> Result<Vec<(String, LockBypass)>, ShardError> {
    let comments: BTreeMap<_, _> = sys_tables(conn, "guard").await?.into_iter().collect();
    let mut found = Vec::new();
    for (log_table, comment) in log_tables.iter().take(TABLES_MAX) {
        let lock_table = lock_table_of(log_table);
        let bypass = comments
            .get(&lock_table)
            .and_then(|c| LockBypass::from_comment(c));
        let (Some(bypass), Some(table)) = (bypass, UndoTable::from_comment(comment)) else {
            continue;
        };
        let search = format!(
            "SET STATEMENT max_statement_time = {SEARCH_S} FOR SELECT 1 {}",
            first_lock_record(&lock_table)
        );
        if number(conn, &search).await? == Ok(None)
            && number(conn, &count_bypass_triggers(&table, &bypass)).await?
                == Ok(Some(name::EVENTS.len() as u64))
        {
            found.push((lock_table, bypass));
        }
    }
    Ok(found)
}

/// A query that counts the table's triggers that end the bypass.
fn count_bypass_triggers(table: &TableName, bypass: &LockBypass) -> String {
    let names = name::EVENTS.map(|event| format!("'{}'", name::trigger(table, event)));
    format!(
        "SELECT COUNT(*) FROM information_schema.TRIGGERS WHERE EVENT_OBJECT_SCHEMA = {} \
         AND EVENT_OBJECT_TABLE = {} AND TRIGGER_NAME IN ({}) AND LOCATE({}, ACTION_STATEMENT) > 0",
        quote_string(&table.database, false),
        quote_string(&table.table, false),
        names.join(", "),
        bypass.checking_lock()
    )
}

/// Returns the number that a query selects, or the server's error code, so that one locked or dropped table
/// does not affect the others.
async fn number(conn: &mut ServerConn, sql: &str) -> Result<Result<Option<u64>, u16>, ShardError> {
    match conn.run(sql).await {
        Ok(result) => Ok(Ok(result.number())),
        Err(ShardError::Server { err, .. }) => Ok(Err(err.code)),
        Err(e) => Err(e),
    }
}
