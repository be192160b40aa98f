//! Makes DROP TRIGGER safe on MariaDB.
//!
//! If a KILL or a timeout interrupts the server while it parses a table's triggers, it caches the table with
//! only some of them. Writes and CREATE TRIGGER then fail, but DROP TRIGGER stores the incomplete list.

use crate::conn::ServerConn;
use crate::error::ShardError;
use catalog::{Capability, TableName};
use errors::number::{ER_SPECIFIC_ACCESS_DENIED_ERROR, ER_TRG_DOES_NOT_EXIST};
use sql::Flavor;
use sql::literal::quote_string;

impl ServerConn {
    /// Makes the server parse a table's triggers again; call it before DROP TRIGGER. Like that statement, it
    /// waits up to lock_wait_timeout for the table. It does nothing if the account lacks RELOAD.
    pub async fn reload_triggers(&mut self, table: &TableName) -> Result<(), ShardError> {
        if !self.may_cache_partial_triggers() {
            return Ok(());
        }
        let flush = format!("FLUSH LOCAL TABLES {}", table.quoted());
        match self.run(&flush).await {
            Err(ShardError::Server { err, .. }) if err.code == ER_SPECIFIC_ACCESS_DENIED_ERROR => {
                Ok(())
            }
            other => other.map(drop),
        }
    }

    /// Like [`Self::reload_triggers`], for whichever table has this trigger.
    pub async fn reload_triggers_beside(&mut self, trigger: &TableName) -> Result<(), ShardError> {
        if !self.may_cache_partial_triggers() {
            return Ok(());
        }
        // This usually spares the search, which reads all triggers of the database.
        let show = format!("SHOW CREATE TRIGGER {}", trigger.quoted());
        match self.run(&show).await {
            Err(ShardError::Server { err, .. }) if err.code == ER_TRG_DOES_NOT_EXIST => {
                return Ok(());
            }
            Ok(_) | Err(ShardError::Server { .. }) => {}
            Err(error) => return Err(error),
        }
        let search = format!(
            "SELECT EVENT_OBJECT_TABLE FROM information_schema.TRIGGERS \
             WHERE EVENT_OBJECT_SCHEMA = {} AND TRIGGER_NAME = {}",
            quote_string(&trigger.database),
            quote_string(&trigger.table)
        );
        for table in self.rows_of(&search).await?.concat() {
            let table = TableName::new(&trigger.database, &table);
            self.reload_triggers(&table).await?;
        }
        Ok(())
    }

    fn may_cache_partial_triggers(&self) -> bool {
        self.has(Capability::StoredObjects) && Flavor::from_version(&self.version).mariadb
    }
}
