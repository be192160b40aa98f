//! KILL QUERY for statements running on other connections.

use crate::conn::{ConnClass, ServerConn};
use crate::error::ShardError;
use crate::login::Login;
use std::rc::Rc;
use std::time::{Duration, Instant};

/// ER_NO_SUCH_THREAD.
const NO_SUCH_THREAD: u16 = 1094;
/// ER_KILL_DENIED_ERROR. While a trigger or routine runs as its definer, the thread's own account cannot kill
/// it.
const NOT_OWNER: u16 = 1095;
/// How long, and at what interval, KILL is retried while the thread runs as a definer.
const DEFINER_WAIT: Duration = Duration::from_millis(500);
const DEFINER_AGAIN: Duration = Duration::from_millis(2);

impl ServerConn {
    /// Kills the statement that a thread is running. A thread that has already exited is not an error.
    pub async fn kill_query(&mut self, thread_id: u32) -> Result<(), ShardError> {
        let sql = format!("KILL QUERY {thread_id}");
        let until = Instant::now() + DEFINER_WAIT;
        loop {
            match self.kill(&sql).await {
                Err(ShardError::Server { err, .. })
                    if err.code == NOT_OWNER && Instant::now() < until =>
                {
                    tokio::time::sleep(DEFINER_AGAIN).await;
                }
                other => return other,
            }
        }
    }

    /// Runs a no-op after a killed statement, so that a KILL that arrived late hits the no-op instead of the
    /// next statement. Planned prefixes stay unsent, so that they cannot be hit.
    pub async fn absorb_late_kill(&mut self) -> Result<(), ShardError> {
        match self.run_without_prefixes("DO 0").await {
            Err(ShardError::Server { .. }) => Ok(()),
            other => other.map(drop),
        }
    }

    async fn kill(&mut self, sql: &str) -> Result<(), ShardError> {
        let limit = self.timeouts().kill();
        match self.run_within(sql, limit).await {
            Err(ShardError::Server { err, .. }) if err.code == NO_SUCH_THREAD => Ok(()),
            other => other.map(drop),
        }
    }
}

/// Kills the statement that a thread is running, over a new connection.
pub async fn kill_query(login: &Login, thread_id: u32) -> Result<(), ShardError> {
    let class = ConnClass::default();
    let mut login = login.clone();
    login.timeouts.connect = login.timeouts.connect.min(login.timeouts.kill);
    // Boxed, because this future is embedded in that of every wait for a statement.
    let kill = async {
        let mut conn = ServerConn::connect(&login, class, Rc::default(), 1).await?;
        conn.kill_query(thread_id).await
    };
    Box::pin(kill).await
}
