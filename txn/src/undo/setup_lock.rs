//! The named lock that serializes creating and dropping the undo table of a table and the triggers on it.

use super::name::table_hash;
use catalog::TableName;
use shard::account::lock_name;
use shard::{ServerConn, ShardError};

/// Timeout for taking the lock.
const LOCK_S: u32 = 5;
/// How often a waiter checks whether it blocks the holder.
const CHECKS_PER_S: u32 = 10;
/// A waiter yields once the holder has waited this long for a table, well before the holder times out.
const YIELD_AFTER_MS: u32 = 200;

/// What to do while the lock's holder waits for a table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Patience {
    Wait,
    /// Give up, because the holder may be waiting for the caller's transaction.
    Yield,
}

/// Runs `work` under a table's lock, which is reentrant. Returns `None` if the lock is not to be had.
pub(super) async fn locked<T>(
    conn: &mut ServerConn,
    table: &TableName,
    patience: Patience,
    work: impl AsyncFnOnce(&mut ServerConn) -> Result<T, ShardError>,
) -> Result<Option<T>, ShardError> {
    let name = lock_name(&format!("undo_{:016x}", table_hash(table)));
    let try_lock = format!("SELECT GET_LOCK({name}, 1 / {CHECKS_PER_S})");
    let holder_waits = format!(
        "SELECT COUNT(*) FROM information_schema.PROCESSLIST WHERE ID = IS_USED_LOCK({name}) \
         AND STATE = 'Waiting for table metadata lock' AND TIME_MS > {YIELD_AFTER_MS}"
    );
    for _ in 0..LOCK_S * CHECKS_PER_S {
        if conn.run(&try_lock).await?.number() == Some(1) {
            let done = Box::pin(work(conn)).await;
            conn.run(&format!("DO RELEASE_LOCK({name})")).await?;
            return done.map(Some);
        }
        if patience == Patience::Yield && conn.run(&holder_waits).await?.number() != Some(0) {
            break;
        }
    }
    Ok(None)
}
