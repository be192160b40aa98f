//! Definitions as a server writes them. Names are given quoted.

use crate::conn::ServerConn;
use crate::error::ShardError;
use catalog::TableName;
use sql::ident::{quote_name, quote_string};

impl ServerConn {
    /// The CREATE statement of a table, or of a temporary one that hides it.
    pub async fn table_definition(&mut self, table: &str) -> Result<String, ShardError> {
        self.cell_of(&format!("SHOW CREATE TABLE {table}"), 1).await
    }

    /// The CREATE statement of a procedure; empty for an account that may not see it.
    pub async fn procedure_definition(&mut self, name: &str) -> Result<String, ShardError> {
        self.cell_of(&format!("SHOW CREATE PROCEDURE {name}"), 2)
            .await
    }

    /// The CREATE statement of a FUNCTION or PROCEDURE, which is empty for an account that may not see it,
    /// and its sql_mode; `None` if there is no such routine.
    pub async fn routine_definition(
        &mut self,
        kind: &str,
        name: &str,
    ) -> Result<Option<(String, String)>, ShardError> {
        let rows = match self.rows_of(&format!("SHOW CREATE {kind} {name}")).await {
            Err(ShardError::Server { .. }) => return Ok(None),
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

    /// The text columns of a view that MariaDB takes for JSON, of which SHOW COLUMNS says nothing.
    /// No row is read.
    pub async fn json_columns(
        &mut self,
        view: &str,
        texts: &[&str],
    ) -> Result<Vec<String>, ShardError> {
        if texts.is_empty() {
            return Ok(Vec::new());
        }
        // An object stays one beside JSON, and becomes a string beside any other text.
        let probe = |c: &&str| format!("JSON_ARRAY(COALESCE(v.{}, JSON_OBJECT()))", quote_name(c));
        let probes = Vec::from_iter(texts.iter().map(probe)).join(", ");
        let sql = format!(
            "SELECT {probes} FROM (SELECT 1) AS one LEFT JOIN (SELECT * FROM {view} LIMIT 0) AS v ON TRUE \
             LIMIT 1"
        );
        let answers = self.rows_of(&sql).await?.into_iter().flatten();
        let json = texts.iter().zip(answers).filter(|(_, a)| a == "[{}]");
        Ok(json.map(|(c, _)| c.to_string()).collect())
    }

    /// True if a view that only joins and filters tables is merged into a SELECT, whose locking clause then
    /// reaches these. MySQL shows the algorithm by whether the view can be changed.
    pub async fn merges_view(
        &mut self,
        view: &TableName,
        mariadb: bool,
    ) -> Result<bool, ShardError> {
        let merged = match mariadb {
            true => "ALGORITHM IN ('MERGE', 'UNDEFINED')",
            false => "IS_UPDATABLE = 'YES'",
        };
        let hex = |name: &str| String::from_iter(name.bytes().map(|b| format!("{b:02x}")));
        // Whatever the session's sql_mode says of backslashes.
        let (database, name) = (hex(&view.database), hex(&view.table));
        let sql = format!(
            "SELECT MIN({merged}) FROM information_schema.VIEWS \
             WHERE TABLE_SCHEMA = _utf8mb4 x'{database}' AND TABLE_NAME = _utf8mb4 x'{name}' LIMIT 1"
        );
        Ok(self.run(&sql).await?.number() == Some(1))
    }

    /// True if a text column of a view is a constant, whose collation gives way to any column's.
    pub async fn is_constant_text(&mut self, view: &str, column: &str) -> Result<bool, ShardError> {
        const OF_CONSTANTS: u64 = 4;
        let column = quote_name(column);
        let sql = format!("SELECT COERCIBILITY((SELECT {column} FROM {view} LIMIT 0))");
        Ok(self.run(&sql).await?.number() >= Some(OF_CONSTANTS))
    }

    /// The next AUTO_INCREMENT value of a table. A connection to MySQL is not used again.
    pub async fn next_id(&mut self, table: &TableName, mariadb: bool) -> Result<u64, ShardError> {
        if !mariadb {
            // It keeps an old answer for a day.
            self.set_session("information_schema_stats_expiry = 0")
                .await?;
        }
        let sql = format!(
            "SELECT AUTO_INCREMENT FROM information_schema.TABLES \
             WHERE TABLE_SCHEMA = {} AND TABLE_NAME = {}",
            quote_string(&table.database, false),
            quote_string(&table.table, false)
        );
        let answer = self.run(&sql).await;
        self.dirty |= !mariadb;
        Ok(answer?.number().unwrap_or(1))
    }

    pub(crate) async fn cell_of(&mut self, sql: &str, column: usize) -> Result<String, ShardError> {
        let row = self.rows_of(sql).await?.into_iter().next();
        Ok(row
            .and_then(|r| r.into_iter().nth(column))
            .unwrap_or_default())
    }
}
