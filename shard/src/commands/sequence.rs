//! MariaDB's sequences.

use crate::conn::ServerConn;
use crate::error::ShardError;
use catalog::TableName;
use sql::ident::quote_qualified;

impl ServerConn {
    /// Returns true if a sequence of this name exists and is visible to the account.
    pub async fn has_sequence(&mut self, name: &TableName) -> Result<bool, ShardError> {
        let name = quote_qualified(&name.database, &name.table);
        match self
            .run_internal(&format!("SHOW CREATE SEQUENCE {name}"))
            .await
        {
            Ok(_) => Ok(true),
            Err(ShardError::Server { .. }) => Ok(false),
            Err(e) => Err(e),
        }
    }
}
