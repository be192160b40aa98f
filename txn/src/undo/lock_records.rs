//! The proxy's side of global row locks: signals each transaction's outcome through a named lock, and deletes
//! its lock records.

use super::lock_bypass::LockKind;
use super::name::{LOCK_TABLE, NEW_PARENT, PROVISIONAL};
use super::queries::{delete_if_exists, values_if_exists};
use super::resume_points::{PurgeIndex, ResumePoints};
use crate::Gid;
use shard::{ServerConn, ShardError};
use sql::literal::hex_bytes;
use std::time::Duration;

/// The signal that the coordinator has committed. The named lock is never taken before that is certain.
pub(super) const COMMITTED: &str = "stays";
/// The signal that the transaction is being undone, and that the undo needs its row locks.
pub(super) const UNDONE: &str = "undone";
/// Maximum number of lock records deleted by one statement.
const BATCH_SIZE: u64 = 1_000;
/// Maximum number of transactions per sweep, and per statement of a sweep.
const SWEPT_MAX: usize = 10_000;
const SWEEP_BATCH_SIZE: usize = 500;
/// Time within which waiting writers notice a signal.
const SIGNAL_LATENCY: Duration = Duration::from_millis(20);

/// The index by which lock records are purged.
pub(super) const PURGE_INDEX: PurgeIndex = PurgeIndex {
    gid: "gid",
    key: "mark",
};

/// SQL expression for the name of the named lock that signals a transaction's outcome.
pub(super) fn signal_name(signal: &str, gid: &str) -> String {
    format!("CONCAT('shardwright_{signal}_', HEX({gid}))")
}

/// Raises a signal for the transactions in `raise`, for the lifetime of the connection, and releases it for
/// those in `release`.
pub(super) async fn signal_outcome(
    conn: &mut ServerConn,
    signal: &str,
    raise: &[[u8; 16]],
    release: &[[u8; 16]],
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
        conn.run_unconfirmed(&format!("DO {}", calls.join(", ")))
            .await?;
    }
    Ok(())
}

/// The FROM clause and condition for the lock records of these transactions.
fn records_of(gids: &[[u8; 16]]) -> String {
    let list = Vec::from_iter(gids.iter().map(hex_bytes)).join(", ");
    format!("{LOCK_TABLE} FORCE INDEX (gid) WHERE gid IN ({list})")
}

/// How far the deletion of some transactions' lock records has come.
#[derive(Debug)]
pub(super) enum Removal {
    /// Only the records of the `contended` transactions are left. A writer has locked them: it is waiting for
    /// the signal, or has seen it and may still roll back.
    Finished { contended: Vec<[u8; 16]> },
    /// The limit of statements has been reached.
    Unfinished,
}

/// Deletes the lock records of committed transactions, with at most `batches_max` statements.
pub(super) async fn remove(
    conn: &mut ServerConn,
    gids: &[[u8; 16]],
    resume_points: &mut ResumePoints,
    batches_max: usize,
) -> Result<Removal, ShardError> {
    let by_gid = format!("{LOCK_TABLE} FORCE INDEX (gid)");
    for _ in 0..batches_max {
        let delete = format!(
            "DELETE g FROM (SELECT mark FROM {by_gid} WHERE {} LIMIT {BATCH_SIZE} FOR UPDATE SKIP LOCKED) \
             AS unlocked STRAIGHT_JOIN {LOCK_TABLE} AS g FORCE INDEX (PRIMARY) ON g.mark = unlocked.mark",
            resume_points.condition(gids)
        );
        if delete_if_exists(conn, &delete).await? < BATCH_SIZE {
            resume_points.retain(|gid| !gids.contains(gid));
            let left = format!("SELECT DISTINCT HEX(gid) FROM {}", records_of(gids));
            let contended = transactions(conn, &left).await?;
            return Ok(Removal::Finished { contended });
        }
        resume_points.advance(conn, &by_gid, gids).await?;
    }
    Ok(Removal::Unfinished)
}

/// Like `remove`, and signals the commit meanwhile. For callers that do not keep their connection.
pub(super) async fn signal_and_remove(
    conn: &mut ServerConn,
    gids: &[[u8; 16]],
) -> Result<(), ShardError> {
    signal_outcome(conn, COMMITTED, gids, &[]).await?;
    let mut resume_points = ResumePoints::new(PURGE_INDEX);
    let removal = remove(conn, gids, &mut resume_points, usize::MAX).await?;
    if matches!(removal, Removal::Finished { contended } if !contended.is_empty()) {
        tokio::time::sleep(SIGNAL_LATENCY).await;
        match remove_new_parents(conn, gids).await {
            // A writer is slow. The next sweep deletes the rest.
            Err(ShardError::Server { .. }) => {}
            other => other?,
        }
    }
    signal_outcome(conn, COMMITTED, &[], gids).await
}

/// Deletes the lock records of new parents, waiting for their locks. Writers delete other records themselves
/// once they see the signal, but they share these, and a steady stream of child inserts would never leave one
/// unlocked.
async fn remove_new_parents(conn: &mut ServerConn, gids: &[[u8; 16]]) -> Result<(), ShardError> {
    let find = format!(
        "SELECT HEX(mark), HEX(gid) FROM {} AND RIGHT(mark, 8) = {NEW_PARENT} LIMIT {BATCH_SIZE}",
        records_of(gids)
    );
    for row in conn.rows_of(&find).await? {
        let [mark, gid] = <[String; 2]>::try_from(row).unwrap_or_default();
        let sql = format!("DELETE FROM {LOCK_TABLE} WHERE mark = x'{mark}' AND gid = x'{gid}'");
        conn.run(&sql).await?;
    }
    Ok(())
}

/// Deletes abandoned lock records, whose transactions can no longer be undone. Returns true if there were
/// any.
pub async fn sweep(conn: &mut ServerConn) -> Result<bool, ShardError> {
    // Lock records commit together with the provisional record; uncommitted ones are not visible. A proxy
    // that signals a commit is still purging it.
    let sql = format!(
        "SELECT HEX(g.gid) FROM (SELECT DISTINCT gid FROM {LOCK_TABLE} WHERE gid IS NOT NULL) AS g \
         LEFT JOIN {PROVISIONAL} AS p ON p.gid = g.gid WHERE p.gid IS NULL AND IS_FREE_LOCK({}) \
         LIMIT {SWEPT_MAX}",
        signal_name(COMMITTED, "g.gid")
    );
    let abandoned = transactions(conn, &sql).await?;
    for gids in abandoned.chunks(SWEEP_BATCH_SIZE) {
        signal_and_remove(conn, gids).await?;
    }
    Ok(!abandoned.is_empty())
}

/// Returns true if an ON UPDATE CASCADE on the shard may still be undone.
pub(super) async fn has_moved_parents(conn: &mut ServerConn) -> Result<bool, ShardError> {
    let moved = LockKind::MovedParent as u8;
    let sql = format!(
        "SELECT 1 FROM {PROVISIONAL} JOIN {LOCK_TABLE} USING (gid) WHERE kinds & {moved} LIMIT 1"
    );
    Ok(!values_if_exists(conn, &sql).await?.is_empty())
}

/// Returns the transactions whose hexadecimal ids a query selects.
pub(super) async fn transactions(
    conn: &mut ServerConn,
    sql: &str,
) -> Result<Vec<[u8; 16]>, ShardError> {
    let values = values_if_exists(conn, sql).await?;
    let gids = values.iter().filter_map(|gid| gid.parse::<Gid>().ok());
    Ok(gids.map(|gid| gid.bytes()).collect())
}
