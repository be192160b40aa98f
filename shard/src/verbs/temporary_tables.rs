//! Where a server writes what temporary tables hold.

use crate::conn::ServerConn;
use crate::error::ShardError;

impl ServerConn {
    /// True if the binary log gets statements on temporary tables: it does unless it has rows only.
    pub async fn logs_temporary_tables(&mut self) -> Result<bool, ShardError> {
        let sql = "SELECT @@log_bin AND @@binlog_format <> 'ROW'";
        Ok(self.run_own(sql).await?.number() == Some(1))
    }

    /// True if a MariaDB server encrypts InnoDB's temporary tables on its disk.
    pub async fn encrypts_temporary_tables(&mut self) -> Result<bool, ShardError> {
        let sql = "SELECT @@innodb_encrypt_temporary_tables";
        Ok(self.run(sql).await?.number() != Some(0))
    }
}
