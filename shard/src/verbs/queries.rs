//! What a connection does with tables and queries that the proxy names. Names are given quoted.

use crate::conn::{ServerAnswer, ServerConn};
use crate::error::ShardError;
use sql::insert::InsertVerb;

impl ServerConn {
    /// The server's error if a table, as FROM names it, is not there or lacks a partition.
    pub async fn check_readable(&mut self, table: &str) -> Result<(), ShardError> {
        self.run(&format!("SELECT 1 FROM {table} WHERE 1 = 0"))
            .await
            .map(drop)
    }

    /// The columns of a query, and no more than `limit` of its rows.
    pub async fn first_rows(
        &mut self,
        query: &str,
        limit: usize,
    ) -> Result<ServerAnswer, ShardError> {
        self.run(&format!("SELECT * FROM ({query}) AS v LIMIT {limit}"))
            .await
    }

    /// Adds all rows of one table to another, in a list of columns that both have.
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

    /// Adds the rows of a query to a table with its columns.
    pub async fn store_rows(&mut self, query: &str, into: &str) -> Result<(), ShardError> {
        self.run(&format!("INSERT INTO {into} {query}"))
            .await
            .map(drop)
    }
}
