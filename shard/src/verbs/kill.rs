//! Ends what another connection does.

use crate::conn::{ConnClass, ServerConn};
use crate::error::ShardError;
use crate::login::Login;
use std::rc::Rc;
use std::time::{Duration, Instant};

/// ER_NO_SUCH_THREAD.
const NO_SUCH_THREAD: u16 = 1094;
/// ER_KILL_DENIED_ERROR. While a trigger or routine runs as its definer, the thread is not its account's.
const NOT_OWNER: u16 = 1095;
/// For how long a KILL waits for the thread to come out of there, and how often it tries.
const DEFINER_WAIT: Duration = Duration::from_millis(500);
const DEFINER_AGAIN: Duration = Duration::from_millis(2);

impl ServerConn {
    /// Ends the statement that a thread runs. A thread that is gone already is no error.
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

    /// Behind a statement that was to be ended: if it was done by then, the KILL ends this one instead of
    /// the next. What is planned stays so: nothing of it may be hit.
    pub async fn take_late_kill(&mut self) -> Result<(), ShardError> {
        match self.run_alone("DO 0").await {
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

/// Ends the statement that a thread runs, over a connection of its own.
pub async fn kill_query(login: &Login, thread_id: u32) -> Result<(), ShardError> {
    let class = ConnClass::default();
    let mut login = login.clone();
    login.timeouts.connect = login.timeouts.connect.min(login.timeouts.kill);
    // Boxed: every wait for a statement may come to this.
    let kill = async {
        let mut conn = ServerConn::connect(&login, class, Rc::default(), 1).await?;
        conn.kill_query(thread_id).await
    };
    Box::pin(kill).await
}
