//! Table locks that do not queue for long: whoever wants the tables later waits behind a lock that waits.

use crate::Trouble;
use crate::conns::Servers;
use catalog::ShardId;
use shard::{ServerConn, ShardError, kill_query};
use std::pin::pin;
use std::time::Duration;

/// MySQL has no NOWAIT here, and no lock_wait_timeout below a second: the statement is killed after this.
const QUEUED_MAX: Duration = Duration::from_millis(80);
/// ER_QUERY_INTERRUPTED.
const INTERRUPTED: u16 = 1317;

/// Where a server can refuse at once what it would have to wait for. The tables of a guest may be in use at
/// every moment: only a lock that queues gets them.
pub(crate) fn no_wait(conn: &ServerConn) -> &'static str {
    match conn.version.contains("MariaDB") && !conn.is_guest {
        true => " NOWAIT",
        false => "",
    }
}

/// For servers that know no NOWAIT, in case a KILL does not reach them.
pub(crate) async fn wait_briefly(conn: &mut ServerConn) -> Result<(), Trouble> {
    if no_wait(conn).is_empty() {
        conn.run("SET SESSION lock_wait_timeout = 1").await?;
    }
    Ok(())
}

/// Runs a LOCK TABLES statement; the error [`Trouble::is_for_lock`] if the tables are in use.
pub(crate) async fn try_lock(
    (servers, shard): (&Servers, ShardId),
    conn: &mut ServerConn,
    lock: &str,
) -> Result<(), Trouble> {
    let no_wait = no_wait(conn);
    if !no_wait.is_empty() {
        conn.run(&format!("{lock}{no_wait}")).await?;
        return Ok(());
    }
    let (login, thread) = (servers.login(shard)?, conn.thread_id);
    let locked = {
        let mut locking = pin!(conn.run(lock));
        if let Ok(locked) = tokio::time::timeout(QUEUED_MAX, &mut locking).await {
            return Ok(locked.map(drop)?);
        }
        // Without an answer it is not known which statement it will end: the connection is of no more use.
        kill_query(&login, thread).await?;
        locking.await.map(drop)
    };
    conn.take_late_kill().await?;
    match locked {
        Err(ShardError::Server { err, .. }) if err.code == INTERRUPTED => {
            let text = format!("a transaction on {} uses the tables", conn.shard);
            Err(Trouble::in_use(text))
        }
        locked => Ok(locked?),
    }
}
