//! Savepoints of a transaction.

use crate::conn::{Effect, Section, ServerConn};
use crate::error::ShardError;
use sql::ident::quote_name;

impl ServerConn {
    /// Plans a savepoint before the next request. The request does not depend on it; only a rollback to it
    /// does.
    pub fn plan_savepoint(&mut self, name: &str) {
        let sql = format!("SAVEPOINT {}", quote_name(name));
        self.plan(Section::Request, &sql, Effect::Harmless);
    }

    /// Plans a client's savepoint in the open transaction.
    pub fn plan_transaction_savepoint(&mut self, name: &str) {
        let sql = format!("SAVEPOINT {}", quote_name(name));
        self.plan(Section::Transaction, &sql, Effect::Done);
    }

    /// Rolls back to a savepoint.
    pub async fn rollback_to(&mut self, name: &str) -> Result<(), ShardError> {
        let sql = format!("ROLLBACK TO SAVEPOINT {}", quote_name(name));
        let limit = self.timeouts().own().after(self.transaction_work);
        self.run_within(&sql, limit).await.map(drop)
    }

    /// Releases a savepoint and all later ones.
    pub async fn release_savepoint(&mut self, name: &str) -> Result<(), ShardError> {
        let sql = format!("RELEASE SAVEPOINT {}", quote_name(name));
        self.run_internal(&sql).await.map(drop)
    }
}
