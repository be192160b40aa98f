//! Named locks (GET_LOCK), which are released when their connection closes. Any string can be a name, because
//! the server sees only its hash.

use crate::conn::ServerConn;
use crate::error::ShardError;
use sql::literal::quote_string;

/// How long a killed connection may take to release its lock, in seconds.
const SEIZURE_WAIT_S: u64 = 5;

/// Hashes a name to fit the server's limit of 64 characters.
fn hashed(name: &str) -> String {
    format!("LEFT(SHA2({}, 256), 60)", quote_string(name))
}

impl ServerConn {
    /// Acquires a named lock. Returns false if another connection still holds it after `wait_s` seconds.
    pub async fn get_lock(&mut self, name: &str, wait_s: u64) -> Result<bool, ShardError> {
        let sql = format!("SELECT GET_LOCK({}, {wait_s})", hashed(name));
        Ok(self.run(&sql).await?.number() == Some(1))
    }

    /// Acquires a named lock by closing the connection that holds it, which must have the same account.
    pub async fn seize_lock(&mut self, name: &str) -> Result<(), ShardError> {
        let sql = format!("SELECT COALESCE(IS_USED_LOCK({}), 0)", hashed(name));
        if let Some(holder @ 1..) = self.run(&sql).await?.number() {
            self.kill_connection(holder).await?;
        }
        if self.get_lock(name, SEIZURE_WAIT_S).await? {
            return Ok(());
        }
        Err(self.broken("a killed connection has not ended yet"))
    }

    /// Returns true if any connection holds the named lock.
    pub async fn is_lock_taken(&mut self, name: &str) -> Result<bool, ShardError> {
        let sql = format!("SELECT IS_FREE_LOCK({})", hashed(name));
        Ok(self.run_internal(&sql).await?.number() == Some(0))
    }

    /// Returns those of a client's lock names that this connection holds. The names are not hashed, and must
    /// contain no backslash.
    pub async fn held_locks(&mut self, names: &[String]) -> Result<Vec<String>, ShardError> {
        let is_held =
            |name: &String| format!("IS_USED_LOCK({}) <=> CONNECTION_ID()", quote_string(name));
        let list = Vec::from_iter(names.iter().map(is_held)).join(", ");
        let row = self
            .internal_rows(&format!("SELECT {list} LIMIT 1"))
            .await?
            .concat();
        let mut held = Vec::new();
        for (column, name) in names.iter().enumerate() {
            if row.get(column).is_none_or(|cell| cell != "0") {
                held.push(name.clone());
            }
        }
        Ok(held)
    }

    /// Releases all named locks of this connection.
    pub async fn release_locks(&mut self) -> Result<(), ShardError> {
        self.run_internal("DO RELEASE_ALL_LOCKS()").await.map(drop)
    }
}
