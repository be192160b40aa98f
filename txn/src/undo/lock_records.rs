//! The proxy's side of global row locks: signals each transaction's outcome through a named lock, and deletes
//! its lock records.

use super::foreign_key_locks::NEW_PARENT;
use super::name::{PROVISIONAL, lock_table_of};
use super::setup::undo_tables;
use super::table::literal;
use crate::Gid;
use shard::{ServerConn, ShardError};
use std::time::Duration;

/// The signal that the coordinator has committed. The named lock is never taken before that is certain.
pub(super) const COMMITTED: &str = "stays";
/// The signal that the transaction is being undone, and that the undo needs its row locks.
pub(super) const UNDONE: &str = "undone";
/// ER_NO_SUCH_TABLE: the lock table was dropped with its table.
pub(super) const NO_SUCH_TABLE: u16 = 1146;
const LOCK_WAIT_TIMEOUT: u16 = 1205;
/// Maximum number of lock records deleted by one statement, and of transactions that one sweep finds per
/// table.
const BATCH_SIZE: u64 = 1_000;
/// Time within which waiting writers notice a signal.
const SIGNAL_LATENCY: Duration = Duration::from_millis(20);

/// SQL expression for the name of the named lock that signals a transaction's outcome.
pub(super) fn signal_name(signal: &str, gid: &str) -> String {
    format!("CONCAT('shardwright_{signal}_', HEX({gid}))")
}

/// Raises a signal for the transactions in `raise`, for the lifetime of the connection, and releases it for
/// those in `release`.
pub(super) async fn signal_outcome(
    conn: &mut ServerConn,
    signal: &str,
    (raise, release): (&[[u8; 16]], &[[u8; 16]]),
) -> Result<(), ShardError> {
    // Use literal names: the server takes longer to parse the functions than to take the lock.
    let name =
        |gid: &[u8; 16]| format!("'shardwright_{signal}_{:032X}'", u128::from_be_bytes(*gid));
    let given = raise
        .iter()
        .map(|gid| format!("GET_LOCK({}, 0)", name(gid)));
    let ended = release.iter().map(|g| format!("RELEASE_LOCK({})", name(g)));
    // With no signals, the statement serves as a keepalive.
    let all: Vec<String> = given.chain(ended).chain(["0".into()]).collect();
    for calls in all.chunks(BATCH_SIZE as usize) {
        conn.run(&format!("DO {}", calls.join(", "))).await?;
    }
    Ok(())
}

/// Deletes committed transactions' lock records from the lock table of one undo table. Returns the
/// transactions that still have some, locked by a writer that is waiting for the signal, or has seen it and
/// may still roll back.
pub(super) async fn remove(
    conn: &mut ServerConn,
    log_table: &str,
    gids: &[[u8; 16]],
) -> Result<Vec<[u8; 16]>, ShardError> {
    let (lock_table, list) = (lock_table_of(log_table), gids.iter().map(literal));
    let list = list.collect::<Vec<_>>().join(", ");
    let theirs = format!("{lock_table} FORCE INDEX (gid) WHERE gid IN ({list})");
    let delete = format!(
        "DELETE g FROM (SELECT mark FROM {theirs} LIMIT {BATCH_SIZE} FOR UPDATE SKIP LOCKED) AS unlocked \
         STRAIGHT_JOIN {lock_table} AS g FORCE INDEX (PRIMARY) ON g.mark = unlocked.mark"
    );
    loop {
        match conn.run(&delete).await {
            Ok(result)
                if result
                    .ok
                    .as_ref()
                    .is_some_and(|o| o.affected_rows >= BATCH_SIZE) => {}
            Ok(_) => break,
            Err(ShardError::Server { err, .. }) if err.code == NO_SUCH_TABLE => {
                return Ok(Vec::new());
            }
            // The table is locked, which must not delay the other tables.
            Err(ShardError::Server { err, .. }) if err.code == LOCK_WAIT_TIMEOUT => {
                return Ok(gids.to_vec());
            }
            Err(e) => return Err(e),
        }
    }
    transactions(conn, &format!("SELECT DISTINCT HEX(gid) FROM {theirs}")).await
}

/// Like `remove`, but for several undo tables, and signals the commit meanwhile. For callers that do not keep
/// their connection.
pub(super) async fn signal_and_remove(
    conn: &mut ServerConn,
    log_tables: &[(String, String)],
    gids: &[[u8; 16]],
) -> Result<(), ShardError> {
    signal_outcome(conn, COMMITTED, (gids, &[])).await?;
    for (log_table, _) in log_tables {
        if !remove(conn, log_table, gids).await?.is_empty() {
            tokio::time::sleep(SIGNAL_LATENCY).await;
            remove_new_parents(conn, log_table, gids).await?;
        }
    }
    signal_outcome(conn, COMMITTED, (&[], gids)).await
}

/// Deletes the lock records of new parents, waiting for their locks. Writers delete other records themselves
/// once they see the signal, but they share these, and a steady stream of child inserts would never leave one
/// unlocked.
async fn remove_new_parents(
    conn: &mut ServerConn,
    log_table: &str,
    gids: &[[u8; 16]],
) -> Result<(), ShardError> {
    let (lock_table, list) = (lock_table_of(log_table), gids.iter().map(literal));
    let theirs = format!("gid IN ({})", list.collect::<Vec<_>>().join(", "));
    let find = format!(
        "SELECT HEX(mark) FROM {lock_table} WHERE {theirs} AND RIGHT(mark, 8) = {NEW_PARENT} LIMIT \
         {BATCH_SIZE}"
    );
    let mut remove = async || -> Result<(), ShardError> {
        let result = conn.run(&find).await?;
        let marks = result.text_rows().map_err(|e| conn.broken(e))?;
        for mark in marks.iter().flatten() {
            let sql = format!("DELETE FROM {lock_table} WHERE mark = x'{mark}' AND {theirs}");
            conn.run(&sql).await?;
        }
        Ok(())
    };
    match remove().await {
        // A writer is slow, or the table is gone. The next sweep deletes the rest.
        Err(ShardError::Server { .. }) => Ok(()),
        other => other,
    }
}

/// Deletes abandoned lock records, whose transactions can no longer be undone.
pub async fn sweep(conn: &mut ServerConn) -> Result<(), ShardError> {
    for table in undo_tables(conn).await? {
        // Lock records commit together with the provisional record; uncommitted ones are not visible.
        let sql = format!(
            "SELECT DISTINCT HEX(g.gid) FROM {} AS g LEFT JOIN {PROVISIONAL} AS p ON p.gid = g.gid \
             WHERE g.gid IS NOT NULL AND p.gid IS NULL LIMIT {BATCH_SIZE}",
            lock_table_of(&table.0)
        );
        let left = transactions(conn, &sql).await?;
        if !left.is_empty() {
            signal_and_remove(conn, &[table], &left).await?;
        }
    }
    Ok(())
}

async fn transactions(conn: &mut ServerConn, sql: &str) -> Result<Vec<[u8; 16]>, ShardError> {
    let rows = match conn.run(sql).await {
        Err(ShardError::Server { err, .. }) if err.code == NO_SUCH_TABLE => return Ok(Vec::new()),
        result => result?.text_rows().map_err(|e| conn.broken(e))?,
    };
    let gids = rows.iter().flatten().filter_map(|g| g.parse::<Gid>().ok());
    Ok(gids.map(|gid| gid.bytes()).collect())
}
