//! Table sizes from information_schema.TABLES and PARTITIONS.

use crate::commands::engine::{EngineCommand, NO_ARGUMENTS};
use crate::conn::ServerConn;
use crate::error::ShardError;
use catalog::{Capability, TableName};
use sql::literal::quote_string_in;
use std::collections::BTreeSet;

/// The sizes that [`ServerConn::sizes_of`] reads.
#[derive(Debug, Clone, Copy)]
pub struct SizeQuery<'a> {
    /// TABLES or PARTITIONS.
    pub schema_table: &'a str,
    /// The SQL expression for [`SizeRow::partition`].
    pub partition: &'a str,
    /// The numeric columns.
    pub columns: &'a [&'a str],
}

/// The sizes of a table or partition on one server.
#[derive(Debug, Clone)]
pub struct SizeRow {
    /// The table.
    pub table: TableName,
    /// Identifies the partition; empty for a whole table.
    pub partition: String,
    /// The values of [`SizeQuery::columns`], with 0 for NULL.
    pub sizes: Vec<u64>,
}

impl ServerConn {
    /// Returns the column names of a table of information_schema.
    pub async fn schema_table_columns(&mut self, table: &str) -> Result<Vec<String>, ShardError> {
        let sql = format!("SHOW COLUMNS FROM information_schema.{table}");
        let rows = self.rows_of(&sql).await?.into_iter();
        Ok(rows.filter_map(|row| row.into_iter().next()).collect())
    }

    /// Returns the sizes of those of `tables` that the account can see. `mode` is the connection's.
    pub async fn sizes_of(
        &mut self,
        tables: &[&TableName],
        query: SizeQuery<'_>,
        mode: sql::LexMode,
    ) -> Result<Vec<SizeRow>, ShardError> {
        if !self.has(Capability::SystemTables) {
            let sizes = self
                .ask_engine(EngineCommand::TableSizes, NO_ARGUMENTS)
                .await?;
            let of_table = |row: Vec<String>| {
                let [database, table, rows, bytes, _] = &row[..] else {
                    return None;
                };
                let value = |column: &&str| match *column {
                    "TABLE_ROWS" => rows.parse().unwrap_or(0),
                    "DATA_LENGTH" => bytes.parse().unwrap_or(0),
                    _ => 0,
                };
                Some(SizeRow {
                    table: TableName::new(database, table),
                    partition: String::new(),
                    sizes: query.columns.iter().map(value).collect(),
                })
            };
            return Ok(sizes
                .into_iter()
                .filter_map(of_table)
                .filter(|row| tables.contains(&&row.table))
                .collect());
        }
        let list = |part: fn(&TableName) -> &str| {
            let names = BTreeSet::from_iter(tables.iter().map(|t| quote_string_in(part(t), mode)));
            Vec::from_iter(names).join(", ")
        };
        let sql = format!(
            "SELECT TABLE_SCHEMA, TABLE_NAME, {}, {} FROM information_schema.{} \
             WHERE TABLE_SCHEMA IN ({}) AND TABLE_NAME IN ({})",
            query.partition,
            query.columns.join(", "),
            query.schema_table,
            list(|t| &t.database),
            list(|t| &t.table),
        );
        let sizes = |row: Vec<String>| {
            let [database, table, partition, sizes @ ..] = &row[..] else {
                return None;
            };
            Some(SizeRow {
                table: TableName::new(database, table),
                partition: partition.clone(),
                sizes: sizes.iter().map(|n| n.parse().unwrap_or(0)).collect(),
            })
        };
        let rows = self.rows_of(&sql).await?.into_iter().filter_map(sizes);
        Ok(rows.filter(|row| tables.contains(&&row.table)).collect())
    }
}
