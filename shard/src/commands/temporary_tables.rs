//! Creates and drops temporary tables, and checks whether a server logs or encrypts them.

use crate::account::TEMPORARY_ROLE;
use crate::conn::ServerConn;
use crate::error::ShardError;
use errors::number::{ER_REQUIRES_PRIMARY_KEY, ER_TABLE_WITHOUT_PK};

/// Error codes for a missing primary key under innodb_force_primary_key or sql_require_primary_key.
pub const LACKS_PRIMARY_KEY: [u16; 2] = [ER_REQUIRES_PRIMARY_KEY, ER_TABLE_WITHOUT_PK];
/// An invisible primary key that preserves insertion order. AUTO_INCREMENT would change LAST_INSERT_ID(), and
/// a table can have only one such column.
const ADDED_KEY: &str =
    "`__shardwright_key` BIGINT UNSIGNED NOT NULL DEFAULT (UUID_SHORT()) INVISIBLE PRIMARY KEY";

impl ServerConn {
    /// Runs `create`, a CREATE TEMPORARY TABLE that the proxy needs whether or not the user has that
    /// privilege. It must call no stored function, which would have the privilege too. A server checks no
    /// privileges on the table afterwards.
    pub async fn create_internal_table(&mut self, create: &str) -> Result<(), ShardError> {
        if !self.needs_temporary_role {
            return self.run(create).await.map(drop);
        }
        let previous = self.planned_role();
        self.plan_role(Some(TEMPORARY_ROLE.into()));
        let created = self.run(create).await.map(drop);
        if !self.dirty {
            self.plan_role(previous);
        }
        created
    }

    /// Like [`Self::create_internal_table`], but sends the statement with the next request.
    pub fn plan_internal_table(&mut self, create: &str) {
        if !self.needs_temporary_role {
            return self.plan_statement(create);
        }
        let previous = self.planned_role();
        self.plan_role(Some(TEMPORARY_ROLE.into()));
        self.plan_statement(create);
        self.plan_role(previous);
    }

    /// Runs `create`, the CREATE TEMPORARY TABLE for the gather table with quoted name `name`. Adds a primary
    /// key if the server requires one.
    pub async fn create_gather_table(
        &mut self,
        name: &str,
        create: &str,
    ) -> Result<(), ShardError> {
        let made = self.create_own_table(create).await;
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
        self.create_own_table(&keyed).await
    }

    async fn create_own_table(&mut self, create: &str) -> Result<(), ShardError> {
        self.create_internal_table(create).await?;
        self.own_tables += 1;
        Ok(())
    }

    /// Like [`Self::create_gather_table`], but takes only the definition that follows the table name.
    pub async fn define_gather_table(
        &mut self,
        name: &str,
        definition: &str,
    ) -> Result<(), ShardError> {
        let create = format!("CREATE TEMPORARY TABLE {name} {definition}");
        self.create_gather_table(name, &create).await?;
        self.mark_state_known();
        Ok(())
    }

    /// Creates a temporary table from its quoted name and the definition that follows it in CREATE TABLE.
    pub async fn create_temporary_table(
        &mut self,
        name: &str,
        definition: &str,
    ) -> Result<(), ShardError> {
        self.run(&format!("CREATE TEMPORARY TABLE {name} {definition}"))
            .await?;
        self.mark_state_known();
        Ok(())
    }

    /// Drops temporary tables by their quoted names. They must be the only change to the session state.
    pub async fn drop_temporary_tables(&mut self, names: &[String]) -> Result<(), ShardError> {
        if !names.is_empty() {
            self.run(&format!("DROP TEMPORARY TABLE {}", names.join(", ")))
                .await?;
        }
        self.mark_state_known();
        Ok(())
    }

    /// Returns true if statements on temporary tables go to the binlog, as they do unless its format is ROW.
    pub async fn logs_temporary_tables(&mut self) -> Result<bool, ShardError> {
        let sql = "SELECT @@log_bin AND @@binlog_format <> 'ROW' LIMIT 1";
        Ok(self.run_internal(sql).await?.number() == Some(1))
    }

    /// Returns true if a MariaDB server encrypts InnoDB temporary tables on disk.
    pub async fn encrypts_temporary_tables(&mut self) -> Result<bool, ShardError> {
        let sql = "SELECT @@innodb_encrypt_temporary_tables LIMIT 1";
        Ok(self.run(sql).await?.number() != Some(0))
    }
}
