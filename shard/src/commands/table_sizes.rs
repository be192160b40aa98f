//! Table sizes from information_schema.TABLES.

use crate::commands::engine::{EngineCommand, NO_ARGUMENTS};
use crate::conn::ServerConn;
use crate::error::ShardError;
use catalog::TableName;
use sql::ident::quote_string;
use std::collections::BTreeSet;

impl ServerConn {
    /// Returns the column names of a table of information_schema.
    pub async fn schema_table_columns(&mut self, table: &str) -> Result<Vec<String>, ShardError> {
        let sql = format!("SHOW COLUMNS FROM information_schema.{table}");
        let rows = self.rows_of(&sql).await?.into_iter();
        Ok(rows.filter_map(|row| row.into_iter().next()).collect())
    }

    /// Returns the numeric `columns` (0 for NULL) for those of `tables` that the account can see. `raw` is
    /// the connection's NO_BACKSLASH_ESCAPES.
    pub async fn sizes_of(
        &mut self,
        tables: &[&TableName],
        columns: &[&str],
        raw: bool,
    ) -> Result<Vec<(TableName, Vec<u64>)>, ShardError> {
        if !self.engine.is_native() {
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
                Some((
                    TableName::new(database, table),
                    columns.iter().map(value).collect(),
                ))
            };
            return Ok(sizes
                .into_iter()
                .filter_map(of_table)
                .filter(|(name, _)| tables.contains(&name))
                .collect());
        }
        let list = |part: fn(&TableName) -> &str| {
            let names = BTreeSet::from_iter(tables.iter().map(|t| quote_string(part(t), raw)));
            Vec::from_iter(names).join(", ")
        };
        let sql = format!(
            "SELECT TABLE_SCHEMA, TABLE_NAME, {} FROM information_schema.TABLES \
             WHERE TABLE_SCHEMA IN ({}) AND TABLE_NAME IN ({})",
            columns.join(", "),
            list(|t| &t.database),
            list(|t| &t.table),
        );
        let sizes = |row: Vec<String>| {
            let [database, table, sizes @ ..] = &row[..] else {
                return None;
            };
            let sizes = sizes.iter().map(|n| n.parse().unwrap_or(0)).collect();
            Some((TableName::new(database, table), sizes))
        };
        let rows = self.rows_of(&sql).await?.into_iter().filter_map(sizes);
        Ok(rows.filter(|(name, _)| tables.contains(&name)).collect())
    }
}
