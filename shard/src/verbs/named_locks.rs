//! Locks by name, which end with their connection. A name is any text: the server knows its hash alone.

use crate::conn::ServerConn;
use crate::error::ShardError;
use sql::ident::quote_string;

/// Servers take names of 64 characters.
fn hashed(name: &str) -> String {
    format!("LEFT(SHA2({}, 256), 60)", quote_string(name, false))
}

impl ServerConn {
    /// Takes the lock; false if another connection still has it after `wait_s`.
    pub async fn get_lock(&mut self, name: &str, wait_s: u64) -> Result<bool, ShardError> {
        let sql = format!("SELECT GET_LOCK({}, {wait_s})", hashed(name));
        Ok(self.run(&sql).await?.number() == Some(1))
    }

    /// True if a connection has it.
    pub async fn is_lock_taken(&mut self, name: &str) -> Result<bool, ShardError> {
        let sql = format!("SELECT IS_FREE_LOCK({})", hashed(name));
        Ok(self.run_own(&sql).await?.number() == Some(0))
    }

    /// Gives up all that this connection has.
    pub async fn release_locks(&mut self) -> Result<(), ShardError> {
        self.run_own("DO RELEASE_ALL_LOCKS()").await.map(drop)
    }
}
