//! A few connections outside the pools, which may be exhausted just when a sample is needed.

use shard::account::AccountId;
use shard::{ConnClass, Login, ServerConn, ShardError};
use std::cell::RefCell;
use std::rc::Rc;
use std::time::{Duration, Instant};

/// Idle connections, over all servers and accounts.
const IDLE_MAX: usize = 16;
/// An idle connection is closed after this time. A saturated server is sampled rarely, and should not pay for
/// a login each time.
const IDLE_TIME_MAX: Duration = Duration::from_secs(60);

/// A server's address and an account.
type Target = (String, AccountId);

/// A cache of idle connections, least recently used first.
#[derive(Debug, Default)]
pub struct Connections(RefCell<Vec<(Target, ServerConn)>>);

impl Connections {
    /// Runs `work` on a connection of `login`.
    pub async fn with<T>(
        &self,
        login: &Login,
        work: impl AsyncFnOnce(&mut ServerConn) -> Result<T, ShardError>,
    ) -> Result<T, ShardError> {
        let target = (login.address(), login.account);
        let mut conn = match self.take(&target) {
            Some(conn) => conn,
            None => {
                let class = ConnClass {
                    account: login.account,
                    ..Default::default()
                };
                ServerConn::connect(login, class, Rc::default(), 1).await?
            }
        };
        let result = work(&mut conn).await;
        let mut idle = self.0.borrow_mut();
        if result.is_ok() && idle.iter().all(|(known, _)| *known != target) {
            conn.idle_since = Instant::now();
            idle.push((target, conn));
        }
        let excess = idle.len().saturating_sub(IDLE_MAX);
        idle.drain(..excess);
        result
    }

    fn take(&self, target: &Target) -> Option<ServerConn> {
        let mut idle = self.0.borrow_mut();
        let at = idle.iter().position(|(known, _)| known == target)?;
        Some(idle.remove(at).1).filter(|conn| !conn.is_stale())
    }

    /// Closes the connections that have not been used for a while.
    pub fn close_idle(&self) {
        let mut idle = self.0.borrow_mut();
        idle.retain(|(_, conn)| conn.idle_since.elapsed() < IDLE_TIME_MAX);
    }
}
