//! KILL for statements running on other connections.

use crate::conn::{ConnClass, ServerConn};
use crate::error::ShardError;
use crate::login::Login;
use errors::number::{ER_KILL_DENIED_ERROR, ER_NO_SUCH_THREAD, ER_SIGNAL_EXCEPTION};
use std::rc::Rc;
use std::time::Duration;
use supervisor::Backoff;

/// How long, and at what interval, KILL is retried while the thread commits or runs as a definer.
const RETRY_FOR: Duration = Duration::from_millis(500);
const RETRY_INTERVAL: Duration = Duration::from_millis(2);

impl ServerConn {
    /// Kills the statement that a thread is running. A thread that has already exited is not an error.
    /// With semi-sync, a commit in progress is left to finish.
    pub async fn kill_query(&mut self, thread_id: u32) -> Result<(), ShardError> {
        self.kill("QUERY", thread_id.into()).await
    }

    /// Like [`Self::kill_query`], and also closes the thread's connection. The caller must check that the
    /// thread has ended.
    pub async fn kill_connection(&mut self, thread_id: u64) -> Result<(), ShardError> {
        self.kill("CONNECTION", thread_id).await
    }

    /// Runs a no-op after a killed statement, so that a KILL that arrived late hits the no-op instead of the
    /// next statement. Planned prefixes stay unsent, so that they cannot be hit.
    pub async fn absorb_late_kill(&mut self) -> Result<(), ShardError> {
        match self.run_without_prefixes("DO 0").await {
            Err(ShardError::Server { .. }) => Ok(()),
            other => other.map(drop),
        }
    }

    async fn kill(&mut self, what: &str, thread_id: u64) -> Result<(), ShardError> {
        let mut sql = format!("KILL {what} {thread_id}");
        // MariaDB stops waiting for the semi-sync acknowledgement if the first thread of a commit group is
        // killed, and reports success to the whole group. A failover would lose those commits.
        if self.term.is_marked() && self.version.contains("MariaDB") {
            sql = format!(
                "BEGIN NOT ATOMIC IF EXISTS (SELECT 1 FROM information_schema.PROCESSLIST \
                 WHERE ID = {thread_id} AND (STATE = 'Commit' OR STATE LIKE 'Waiting for semi-sync%')) \
                 THEN SIGNAL SQLSTATE '45000'; END IF; {sql}; END"
            );
        }
        let limit = self.timeouts().kill();
        let mut retries = Backoff::fixed(RETRY_INTERVAL).within(RETRY_FOR);
        loop {
            let result = self.run_within(&sql, limit).await;
            let Err(ShardError::Server { err, .. }) = &result else {
                return result.map(drop);
            };
            match err.code {
                // While a trigger or routine runs as its definer, the thread's own account cannot kill
                // it. A conditional KILL signals that the thread is committing.
                ER_KILL_DENIED_ERROR | ER_SIGNAL_EXCEPTION if retries.wait().await => {}
                ER_NO_SUCH_THREAD | ER_SIGNAL_EXCEPTION => return Ok(()),
                _ => return result.map(drop),
            }
        }
    }
}

/// Kills the statement that a thread is running, over a new connection.
pub async fn kill_query(login: &Login, thread_id: u32) -> Result<(), ShardError> {
    let class = ConnClass::default();
    // Boxed, because this future is embedded in that of every wait for a statement.
    let kill = async {
        let mut conn = ServerConn::connect(login, class, Rc::default(), 1).await?;
        conn.kill_query(thread_id).await
    };
    Box::pin(kill).await
}
