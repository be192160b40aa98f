//! Temporary tables, and where a server writes what they hold.

use crate::conn::ServerConn;
use crate::error::ShardError;

/// What servers with innodb_force_primary_key or sql_require_primary_key say of a table without one.
pub const LACKS_PRIMARY_KEY: [u16; 2] = [1173, 3750];
/// A key that no `*` shows and that keeps rows in the order in which they come. AUTO_INCREMENT would change
/// LAST_INSERT_ID(), and a table can have only one.
const ADDED_KEY: &str =
    "`__shardwright_key` BIGINT UNSIGNED NOT NULL DEFAULT (UUID_SHORT()) INVISIBLE PRIMARY KEY";

impl ServerConn {
    /// Runs the CREATE TEMPORARY TABLE of a table for copies, whose quoted name this is. It gets a primary
    /// key if the server insists on one.
    pub async fn create_for_copies(&mut self, name: &str, create: &str) -> Result<(), ShardError> {
        let made = self.run(create).await.map(drop);
        let lacks_key = matches!(&made, Err(ShardError::Server { err, .. })
            if LACKS_PRIMARY_KEY.contains(&err.code));
        let head = format!("CREATE TEMPORARY TABLE {name} ");
        let Some(definition) = create.strip_prefix(&head).filter(|_| lacks_key) else {
            return made;
        };
        let keyed = match definition.strip_prefix('(') {
            Some(items) => format!("{head}({ADDED_KEY}, {items}"),
            None => format!("{head}({ADDED_KEY}) {definition}"),
        };
        self.run(&keyed).await.map(drop)
    }

    /// The same by what follows its name there.
    pub async fn define_for_copies(
        &mut self,
        name: &str,
        definition: &str,
    ) -> Result<(), ShardError> {
        let create = format!("CREATE TEMPORARY TABLE {name} {definition}");
        self.create_for_copies(name, &create).await?;
        self.state_is_known();
        Ok(())
    }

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
