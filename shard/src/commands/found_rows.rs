//! FOUND_ROWS(), which is available only on the connection that ran SQL_CALC_FOUND_ROWS, until its next
//! statement.

use crate::conn::ServerConn;
use crate::error::ShardError;

impl ServerConn {
    /// Returns the number of rows that the last statement would have returned without LIMIT.
    pub async fn found_rows(&mut self) -> Result<Option<u64>, ShardError> {
        // A binary string is not converted to the session's result character set.
        Ok(self
            .run_internal("SELECT CAST(FOUND_ROWS() AS BINARY) LIMIT 1")
            .await?
            .number())
    }
}
