//! LOCK TABLES, and who waits for such locks.

use crate::conn::ServerConn;
use crate::error::ShardError;
use catalog::TableName;
use sql::ident::quote_qualified;

impl ServerConn {
    /// Keeps all others off the tables; waits for as long as lock_wait_timeout says.
    pub async fn lock_tables(&mut self, tables: &[TableName]) -> Result<(), ShardError> {
        let lock = |t: &TableName| format!("{} WRITE", quote_qualified(&t.database, &t.table));
        let locks: Vec<_> = tables.iter().map(lock).collect();
        self.lock_tables_as_written(&locks, "").await
    }

    /// The same for tables with their aliases and kinds of locks, and what a client wrote behind them.
    pub async fn lock_tables_as_written(
        &mut self,
        locks: &[String],
        tail: &str,
    ) -> Result<(), ShardError> {
        self.run(format!("LOCK TABLES {} {tail}", locks.join(", ")).trim_end())
            .await
            .map(drop)
    }

    /// Lets go of all locked tables.
    pub async fn unlock_tables(&mut self) -> Result<(), ShardError> {
        self.run_own("UNLOCK TABLES").await.map(drop)
    }

    /// True if another connection of the account waits for a table.
    pub async fn waits_for_table(&mut self, thread_id: u32) -> Result<bool, ShardError> {
        let sql = format!(
            "SELECT COUNT(*) FROM information_schema.processlist WHERE id = {thread_id} \
             AND state LIKE 'Waiting for table metadata lock%'"
        );
        Ok(self.run_own(&sql).await?.number() != Some(0))
    }
}
