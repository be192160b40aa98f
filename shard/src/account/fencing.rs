//! Fences a proxy incarnation by dropping its accounts and killing their connections.
//!
//! A proxy that froze while creating an account could finish creating it after being fenced. To prevent that,
//! a proxy holds a named lock on the server while it creates accounts, and checks with the metadata service
//! that it is still registered after acquiring the lock. The fencing side kills the lock holder and acquires
//! the lock before it lists the accounts.

use super::{AccountName, ManagementConn, account};
use crate::commands::engine::EngineCommand;
use crate::conn::ServerConn;
use crate::error::ShardError;
use catalog::Capability;
use std::time::Duration;
use supervisor::Backoff;

/// Maximum number of polls for the connections of an account that is being dropped.
const KILL_ROUNDS: u32 = 50;
/// Interval between those polls.
const KILL_PAUSE: Duration = Duration::from_millis(20);
/// Timeout in seconds for an incarnation's lock, for both its own process and the fencing side.
const LOCK_S: u32 = 5;
/// Seconds that the fencing side waits before it kills the holder of that lock.
const HOLDER_GRACE_S: u32 = 1;

fn lock_of(incarnation: u64) -> String {
    format!("accounts_{incarnation}")
}

impl ManagementConn {
    /// Acquires an incarnation's lock until the connection closes. Returns false if another connection holds
    /// it.
    pub async fn lock(&mut self, incarnation: u64) -> Result<bool, ShardError> {
        self.conn
            .get_internal_lock(&lock_of(incarnation), LOCK_S.into())
            .await
    }

    /// Like [`Self::lock`], but kills a holder that does not finish soon. It is mostly another proxy that
    /// drops the same accounts, and killing an account change stalls all statements on MySQL for seconds.
    async fn seize_lock(&mut self, incarnation: u64) -> Result<bool, ShardError> {
        let lock = lock_of(incarnation);
        if self
            .conn
            .get_internal_lock(&lock, HOLDER_GRACE_S.into())
            .await?
        {
            return Ok(true);
        }
        for thread in self.conn.internal_lock_holders(&[lock]).await? {
            self.conn.kill_connection(thread).await?;
        }
        self.lock(incarnation).await
    }

    /// Drops an incarnation's accounts. If this returns true, their connections are gone, and it can neither
    /// log in nor create another account. Returns false if a killed connection has not ended yet.
    pub async fn end(&mut self, incarnation: u64) -> Result<bool, ShardError> {
        if !self.seize_lock(incarnation).await? {
            return Ok(false);
        }
        let all = self.list().await?.into_iter();
        let names: Vec<_> = all.filter(|n| n.incarnation == incarnation).collect();
        let is_fenced = self.drop_accounts(&names).await?;
        self.conn
            .release_internal_lock(&lock_of(incarnation))
            .await?;
        Ok(is_fenced)
    }

    /// Kills the connections of accounts and drops them. Returns false if a connection has not ended yet; the
    /// accounts then stay, locked, because a proxy without accounts counts as fenced.
    pub async fn drop_accounts(&mut self, names: &[AccountName]) -> Result<bool, ShardError> {
        for name in names {
            // The account may have been dropped concurrently.
            self.conn.await_replica().await?;
            let sql = format!("ALTER USER IF EXISTS {} ACCOUNT LOCK", account(*name));
            self.conn
                .run_system(&sql, EngineCommand::LockAccount, &[name.to_string()])
                .await?;
        }
        if !self.kill_connections(names).await? {
            return Ok(false);
        }
        for name in names {
            self.conn.await_replica().await?;
            let sql = format!("DROP USER IF EXISTS {}", account(*name));
            self.conn
                .run_system(&sql, EngineCommand::DropAccount, &[name.to_string()])
                .await?;
        }
        Ok(true)
    }

    async fn kill_connections(&mut self, names: &[AccountName]) -> Result<bool, ShardError> {
        if names.is_empty() {
            return Ok(true);
        }
        let names = Vec::from_iter(names.iter().map(AccountName::to_string));
        let list: Vec<_> = names.iter().map(|n| format!("'{n}'")).collect();
        let sql = format!(
            "SELECT ID FROM information_schema.PROCESSLIST WHERE USER IN ({})",
            list.join(", ")
        );
        let mut retries = Backoff::fixed(KILL_PAUSE).attempts(KILL_ROUNDS);
        while retries.next_attempt().await {
            let threads = self
                .conn
                .system_rows(&sql, EngineCommand::AccountThreads, &names)
                .await?
                .concat();
            if threads.is_empty() {
                return Ok(true);
            }
            for thread in threads.iter().filter_map(|id| id.parse().ok()) {
                self.conn.kill_connection(thread).await?;
            }
        }
        Ok(false)
    }

    /// Kills the current connections of all proxy accounts. New connections are not prevented. Returns false
    /// if one has not ended yet.
    pub async fn kill_proxy_sessions(&mut self) -> Result<bool, ShardError> {
        let names = self.list().await?;
        if names.is_empty() || !self.conn.has(Capability::Grants) {
            return self.kill_connections(&names).await;
        }
        let list: Vec<_> = names.iter().map(|n| format!("'{n}'")).collect();
        kill_matching(&mut self.conn, &format!("USER IN ({})", list.join(", "))).await
    }
}

/// Kills the other connections of this connection's account, for proxies with a single account. Returns
/// false if one has not ended yet.
pub async fn kill_other_sessions(conn: &mut ServerConn) -> Result<bool, ShardError> {
    let same = "USER = SUBSTRING_INDEX(USER(), '@', 1) AND ID <> CONNECTION_ID()";
    kill_matching(conn, same).await
}

/// Kills the connections that match the PROCESSLIST condition `which`, and returns whether they ended.
async fn kill_matching(conn: &mut ServerConn, which: &str) -> Result<bool, ShardError> {
    let list = format!("SELECT ID FROM information_schema.PROCESSLIST WHERE {which}");
    let found = conn.rows_of(&list).await?;
    let threads: Vec<String> = found.into_iter().flatten().collect();
    for thread in threads.iter().filter_map(|id| id.parse().ok()) {
        conn.kill_connection(thread).await?;
    }
    if threads.is_empty() {
        return Ok(true);
    }
    let left = format!(
        "SELECT COUNT(*) FROM information_schema.PROCESSLIST WHERE ID IN ({})",
        threads.join(", ")
    );
    let mut retries = Backoff::fixed(KILL_PAUSE).attempts(KILL_ROUNDS);
    while retries.next_attempt().await {
        if conn.run(&left).await?.number() == Some(0) {
            return Ok(true);
        }
    }
    Ok(false)
}
