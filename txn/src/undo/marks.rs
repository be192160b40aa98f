//! What proxies do for the write guard: they give word of transactions, and take their marks
//! away.

use super::links::NEW_PARENT;
use super::name::{PROVISIONAL, guard_table};
use super::setup::undo_tables;
use super::table::literal;
use crate::Gid;
use shard::{ServerConn, ShardError};
use std::time::Duration;

/// Word that home has committed. Nobody takes this lock before that is certain.
pub(super) const STAYS: &str = "stays";
/// Word that somebody is undoing the transaction, and needs the locks of its rows.
pub(super) const UNDONE: &str = "undone";
/// ER_NO_SUCH_TABLE: the guard table went with its table, or an earlier version made none.
pub(super) const NO_SUCH_TABLE: u16 = 1146;
const LOCK_WAIT_TIMEOUT: u16 = 1205;
/// Marks that one statement takes away, and transactions that one sweep finds in a table.
const AT_ONCE: u64 = 1_000;
/// Writers that wait have noticed word by then.
const NOTICED: Duration = Duration::from_millis(20);

/// The name of the lock that is word of a transaction, as an expression.
pub(super) fn word(what: &str, gid: &str) -> String {
    format!("CONCAT('shardwright_{what}_', HEX({gid}))")
}

/// Gives word of some transactions for as long as the connection lasts, and ends that of others.
pub(super) async fn give_word(
    conn: &mut ServerConn,
    what: &str,
    (of, no_more): (&[[u8; 16]], &[[u8; 16]]),
) -> Result<(), ShardError> {
    // Written out: a server takes longer to read the functions than to take the lock.
    let name = |gid: &[u8; 16]| format!("'shardwright_{what}_{:032X}'", u128::from_be_bytes(*gid));
    let given = of.iter().map(|gid| format!("GET_LOCK({}, 0)", name(gid)));
    let ended = no_more.iter().map(|g| format!("RELEASE_LOCK({})", name(g)));
    // With nothing to say, the connection is kept alive.
    let all: Vec<String> = given.chain(ended).chain(["0".into()]).collect();
    for calls in all.chunks(AT_ONCE as usize) {
        conn.run(&format!("DO {}", calls.join(", "))).await?;
    }
    Ok(())
}

/// Takes away the marks of transactions that stay, beside an undo table. Returns the transactions that still
/// have some: a writer has them locked, who waits for word, or has had it and may yet roll back.
pub(super) async fn remove(
    conn: &mut ServerConn,
    images: &str,
    gids: &[[u8; 16]],
) -> Result<Vec<[u8; 16]>, ShardError> {
    let (guard, list) = (guard_table(images), gids.iter().map(literal));
    let list = list.collect::<Vec<_>>().join(", ");
    let theirs = format!("{guard} FORCE INDEX (gid) WHERE gid IN ({list})");
    let delete = format!(
        "DELETE g FROM (SELECT mark FROM {theirs} LIMIT {AT_ONCE} FOR UPDATE SKIP LOCKED) AS unlocked \
         STRAIGHT_JOIN {guard} AS g FORCE INDEX (PRIMARY) ON g.mark = unlocked.mark"
    );
    loop {
        match conn.run(&delete).await {
            Ok(answer)
                if answer
                    .ok
                    .as_ref()
                    .is_some_and(|o| o.affected_rows >= AT_ONCE) => {}
            Ok(_) => break,
            Err(ShardError::Server { err, .. }) if err.code == NO_SUCH_TABLE => {
                return Ok(Vec::new());
            }
            // Somebody has locked the table, which must hold up no other.
            Err(ShardError::Server { err, .. }) if err.code == LOCK_WAIT_TIMEOUT => {
                return Ok(gids.to_vec());
            }
            Err(e) => return Err(e),
        }
    }
    transactions(conn, &format!("SELECT DISTINCT HEX(gid) FROM {theirs}")).await
}

/// The same with word to those who wait, for one who does not stay around.
pub(super) async fn remove_with_word(
    conn: &mut ServerConn,
    images: &[(String, String)],
    gids: &[[u8; 16]],
) -> Result<(), ShardError> {
    give_word(conn, STAYS, (gids, &[])).await?;
    for (images, _) in images {
        if !remove(conn, images, gids).await?.is_empty() {
            tokio::time::sleep(NOTICED).await;
            remove_new_parents(conn, images, gids).await?;
        }
    }
    give_word(conn, STAYS, (&[], gids)).await
}

/// Writers take other marks away when they have word. That of a new parent they share, and with one child
/// after the other it would never be free: so this waits its turn.
async fn remove_new_parents(
    conn: &mut ServerConn,
    images: &str,
    gids: &[[u8; 16]],
) -> Result<(), ShardError> {
    let (guard, list) = (guard_table(images), gids.iter().map(literal));
    let theirs = format!("gid IN ({})", list.collect::<Vec<_>>().join(", "));
    let find = format!(
        "SELECT HEX(mark) FROM {guard} WHERE {theirs} AND RIGHT(mark, 8) = {NEW_PARENT} LIMIT {AT_ONCE}"
    );
    let mut remove = async || -> Result<(), ShardError> {
        let answer = conn.run(&find).await?;
        let marks = answer.text_rows().map_err(|e| conn.broken(e))?;
        for mark in marks.iter().flatten() {
            let sql = format!("DELETE FROM {guard} WHERE mark = x'{mark}' AND {theirs}");
            conn.run(&sql).await?;
        }
        Ok(())
    };
    match remove().await {
        // A writer takes long, or the table is gone: what is left is for the next sweep.
        Err(ShardError::Server { .. }) => Ok(()),
        other => other,
    }
}

/// Takes away marks whose transactions cannot be undone any more, and whose proxies did not see to it.
pub async fn sweep(conn: &mut ServerConn) -> Result<(), ShardError> {
    for table in undo_tables(conn).await? {
        // Marks commit together with the row that says "provisional"; what is not committed is not seen.
        let sql = format!(
            "SELECT DISTINCT HEX(g.gid) FROM {} AS g LEFT JOIN {PROVISIONAL} AS p ON p.gid = g.gid \
             WHERE g.gid IS NOT NULL AND p.gid IS NULL LIMIT {AT_ONCE}",
            guard_table(&table.0)
        );
        let left = transactions(conn, &sql).await?;
        if !left.is_empty() {
            remove_with_word(conn, &[table], &left).await?;
        }
    }
    Ok(())
}

async fn transactions(conn: &mut ServerConn, sql: &str) -> Result<Vec<[u8; 16]>, ShardError> {
    let rows = match conn.run(sql).await {
        Err(ShardError::Server { err, .. }) if err.code == NO_SUCH_TABLE => return Ok(Vec::new()),
        answer => answer?.text_rows().map_err(|e| conn.broken(e))?,
    };
    let gids = rows.iter().flatten().filter_map(|g| g.parse::<Gid>().ok());
    Ok(gids.map(|gid| gid.bytes()).collect())
}
