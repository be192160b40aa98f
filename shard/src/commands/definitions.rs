//! Reads object definitions from a server. Callers pass quoted names.

use crate::commands::engine::EngineCommand;
use crate::conn::ServerConn;
use crate::error::ShardError;
use catalog::{Capability, TableName};
use errors::number::{
    ER_BAD_DB_ERROR, ER_DBACCESS_DENIED_ERROR, ER_INVALID_CHARACTER_STRING, ER_NO_DB_ERROR,
    ER_PROCACCESS_DENIED_ERROR, ER_SP_DOES_NOT_EXIST, ER_SP_WRONG_NAME,
    ER_SPECIFIC_ACCESS_DENIED_ERROR, ER_TABLEACCESS_DENIED_ERROR, ER_TOO_LONG_IDENT,
    ER_TRG_DOES_NOT_EXIST, ER_WRONG_DB_NAME,
};
use sql::ident::quote_name;
use sql::literal::{hex_utf8, quote_string};

/// The errors for a routine or trigger that does not exist, or cannot exist under its name.
const MISSING: &[u16] = &[
    ER_BAD_DB_ERROR,
    ER_INVALID_CHARACTER_STRING,
    ER_NO_DB_ERROR,
    ER_SP_DOES_NOT_EXIST,
    ER_SP_WRONG_NAME,
    ER_TOO_LONG_IDENT,
    ER_TRG_DOES_NOT_EXIST,
    ER_WRONG_DB_NAME,
];
/// The errors for a definition that the account may not see.
const DENIED: &[u16] = &[
    ER_DBACCESS_DENIED_ERROR,
    ER_PROCACCESS_DENIED_ERROR,
    ER_SPECIFIC_ACCESS_DENIED_ERROR,
    ER_TABLEACCESS_DENIED_ERROR,
];

impl ServerConn {
    /// Returns the CREATE statement of a table, or of a temporary table that shadows it.
    pub async fn table_definition(&mut self, table: &str) -> Result<String, ShardError> {
        self.cell_of(&format!("SHOW CREATE TABLE {table}"), 1).await
    }

    /// Returns the CREATE statement and sql_mode of a FUNCTION or PROCEDURE, or `None` if it does not exist.
    /// The statement is empty if the account may not see it.
    pub async fn routine_definition(
        &mut self,
        kind: &str,
        name: &str,
    ) -> Result<Option<(String, String)>, ShardError> {
        if !self.has(Capability::StoredObjects) {
            return Ok(None);
        }
        let rows = match self.rows_of(&format!("SHOW CREATE {kind} {name}")).await {
            Err(ShardError::Server { err, .. }) if MISSING.contains(&err.code) => return Ok(None),
            Err(ShardError::Server { err, .. }) if DENIED.contains(&err.code) => {
                return Ok(Some(Default::default()));
            }
            rows => rows?,
        };
        let mut cells = rows.into_iter().flatten().skip(1);
        Ok(cells
            .next()
            .zip(cells.next())
            .map(|(mode, create)| (create, mode)))
    }

    /// The rows of SHOW FULL COLUMNS.
    pub async fn column_definitions(
        &mut self,
        table: &str,
    ) -> Result<Vec<Vec<String>>, ShardError> {
        self.rows_of(&format!("SHOW FULL COLUMNS FROM {table}"))
            .await
    }

    /// Returns the string columns of a view that MariaDB treats as JSON, which SHOW COLUMNS does not reveal.
    /// Reads no rows.
    pub async fn json_columns(
        &mut self,
        view: &str,
        texts: &[&str],
    ) -> Result<Vec<String>, ShardError> {
        if texts.is_empty() {
            return Ok(Vec::new());
        }
        // Coalesced with JSON, an object stays an object; with any other string it becomes a string.
        let probe = |c: &&str| format!("JSON_ARRAY(COALESCE(v.{}, JSON_OBJECT()))", quote_name(c));
        let probes = Vec::from_iter(texts.iter().map(probe)).join(", ");
        let sql = format!(
            "SELECT {probes} FROM (SELECT 1) AS one LEFT JOIN (SELECT * FROM {view} LIMIT 0) AS v ON TRUE \
             LIMIT 1"
        );
        let results = self.rows_of(&sql).await?.into_iter().flatten();
        let json = texts.iter().zip(results).filter(|(_, a)| a == "[{}]");
        Ok(json.map(|(c, _)| c.to_string()).collect())
    }

    /// Returns true if a view that only joins and filters tables is merged into a SELECT, whose locking
    /// clause then applies to those tables. On MySQL the algorithm is inferred from IS_UPDATABLE.
    pub async fn merges_view(
        &mut self,
        view: &TableName,
        mariadb: bool,
    ) -> Result<bool, ShardError> {
        let merged = if mariadb {
            "ALGORITHM IN ('MERGE', 'UNDEFINED')"
        } else {
            "IS_UPDATABLE = 'YES'"
        };
        // Hex literals are independent of NO_BACKSLASH_ESCAPES.
        let database = hex_utf8(&view.database);
        let name = hex_utf8(&view.table);
        let sql = format!(
            "SELECT MIN({merged}) FROM information_schema.VIEWS \
             WHERE TABLE_SCHEMA = {database} AND TABLE_NAME = {name} LIMIT 1"
        );
        Ok(self.run(&sql).await?.number() == Some(1))
    }

    /// Returns true if a string column of a view is a constant, whose collation is coercible to any column's.
    pub async fn is_constant_text(&mut self, view: &str, column: &str) -> Result<bool, ShardError> {
        const OF_CONSTANTS: u64 = 4;
        let column = quote_name(column);
        let sql = format!("SELECT COERCIBILITY((SELECT {column} FROM {view} LIMIT 0))");
        Ok(self.run(&sql).await?.number() >= Some(OF_CONSTANTS))
    }

    /// Returns the next AUTO_INCREMENT value of a table. On MySQL the connection is not reused afterwards.
    pub async fn next_id(&mut self, table: &TableName, mariadb: bool) -> Result<u64, ShardError> {
        if !self.has(Capability::SystemTables) {
            return Ok(self
                .engine_number(EngineCommand::NextId, &[&table.database, &table.table])
                .await?
                .max(1));
        }
        if !mariadb {
            // MySQL caches this statistic for a day.
            self.set_session("information_schema_stats_expiry = 0")
                .await?;
        }
        let sql = format!(
            "SELECT AUTO_INCREMENT FROM information_schema.TABLES \
             WHERE TABLE_SCHEMA = {} AND TABLE_NAME = {}",
            quote_string(&table.database),
            quote_string(&table.table)
        );
        let response = self.run(&sql).await;
        self.dirty |= !mariadb;
        Ok(response?.number().unwrap_or(1))
    }

    pub(crate) async fn cell_of(&mut self, sql: &str, column: usize) -> Result<String, ShardError> {
        let row = self.rows_of(sql).await?.into_iter().next();
        Ok(row
            .and_then(|r| r.into_iter().nth(column))
            .unwrap_or_default())
    }
}
