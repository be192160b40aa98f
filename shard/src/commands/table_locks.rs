//! LOCK TABLES, and detection of metadata lock waits.

use crate::conn::ServerConn;
use crate::error::ShardError;
use catalog::{Capability, TableName};
use sql::Flavor;
use sql::ident::quote_qualified;

impl ServerConn {
    /// Takes WRITE locks on the tables, waiting up to lock_wait_timeout.
    pub async fn lock_tables(&mut self, tables: &[TableName]) -> Result<(), ShardError> {
        let lock = |t: &TableName| format!("{} WRITE", quote_qualified(&t.database, &t.table));
        let locks: Vec<_> = tables.iter().map(lock).collect();
        self.lock_tables_as_written(&locks, "").await
    }

    /// Runs LOCK TABLES with the given items (table, alias, lock type) and the client's trailing clause.
    pub async fn lock_tables_as_written(
        &mut self,
        locks: &[String],
        tail: &str,
    ) -> Result<(), ShardError> {
        // Under autocommit=0, InnoDB would also lock the lock table, which the undo triggers of all tables
        // use.
        let prefix = if self.has(Capability::InnoDb) && Flavor::from_version(&self.version).mariadb
        {
            "SET STATEMENT innodb_table_locks = 0 FOR "
        } else {
            ""
        };
        let sql = format!("{prefix}LOCK TABLES {} {tail}", locks.join(", "));
        self.ignoring_state_changes(async |conn| conn.run(sql.trim_end()).await)
            .await
            .map(drop)
    }

    /// Releases all table locks.
    pub async fn unlock_tables(&mut self) -> Result<(), ShardError> {
        self.run_internal("UNLOCK TABLES").await.map(drop)
    }

    /// Returns true if another thread of this account is waiting for a table metadata lock.
    pub async fn waits_for_table(&mut self, thread_id: u32) -> Result<bool, ShardError> {
        if !self.has(Capability::InnoDb) {
            return Ok(self.row_lock_waiters().await?.contains(&thread_id.into()));
        }
        let sql = format!(
            "SELECT COUNT(*) FROM information_schema.processlist WHERE id = {thread_id} \
             AND state LIKE 'Waiting for table metadata lock%'"
        );
        Ok(self.run_internal(&sql).await?.number() != Some(0))
    }
}
