//! Temporary tables, and where a server writes what they hold.

use crate::conn::ServerConn;
use crate::error::ShardError;

impl ServerConn {
    /// Makes a temporary table: its quoted name, and what follows that in CREATE TABLE.
    pub async fn create_temporary_table(
        &mut self,
        name: &str,
        definition: &str,
    ) -> Result<(), ShardError> {
        self.run(&format!("CREATE TEMPORARY TABLE {name} {definition}"))
            .await?;
        self.state_is_known();
        Ok(())
    }

    /// Drops temporary tables by their quoted names. They are all that has changed of the session.
    pub async fn drop_temporary_tables(&mut self, names: &[String]) -> Result<(), ShardError> {
        if !names.is_empty() {
            self.run(&format!("DROP TEMPORARY TABLE {}", names.join(", ")))
                .await?;
        }
        self.state_is_known();
        Ok(())
    }

    /// True if the binary log gets statements on temporary tables: it does unless it has rows only.
    pub async fn logs_temporary_tables(&mut self) -> Result<bool, ShardError> {
        let sql = "SELECT @@log_bin AND @@binlog_format <> 'ROW' LIMIT 1";
        Ok(self.run_own(sql).await?.number() == Some(1))
    }

    /// True if a MariaDB server encrypts InnoDB's temporary tables on its disk.
    pub async fn encrypts_temporary_tables(&mut self) -> Result<bool, ShardError> {
        let sql = "SELECT @@innodb_encrypt_temporary_tables LIMIT 1";
        Ok(self.run(sql).await?.number() != Some(0))
    }
}
