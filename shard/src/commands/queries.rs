//! Small statements over tables and queries that the proxy supplies. Callers pass quoted names.

use crate::conn::ServerConn;
use crate::error::ShardError;
use sql::insert::InsertVerb;

impl ServerConn {
    /// Fails with the server's error if `table`, a FROM item, names a missing table.
    pub async fn check_readable(&mut self, table: &str) -> Result<(), ShardError> {
        self.run(&format!("SELECT 1 FROM {table} WHERE 1 = 0"))
            .await
            .map(drop)
    }

    /// Copies all rows from one table into another; both must have `columns`.
    pub async fn copy_rows(
        &mut self,
        from: &str,
        into: &str,
        columns: &str,
    ) -> Result<(), ShardError> {
        let rows = format!("SELECT {columns} FROM {from}");
        self.run(&InsertVerb::Insert.text(into, columns, &rows))
            .await
            .map(drop)
    }

    /// Inserts the rows of a query into a table with matching columns.
    pub async fn store_rows(&mut self, query: &str, into: &str) -> Result<(), ShardError> {
        self.run(&format!("INSERT INTO {into} {query}"))
            .await
            .map(drop)
    }
}
