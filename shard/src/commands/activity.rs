//! Reads what other threads of a server are doing, without executing any of their SQL.

use crate::commands::engine::EngineCommand;
use crate::conn::ServerConn;
use crate::error::ShardError;
use catalog::{Capability, TableName};
use errors::number::ER_PARSE_ERROR;
use std::collections::BTreeMap;

/// The start of a statement that is read, in characters.
const STATEMENT_CHARS_MAX: usize = 8_000;

/// A row by column name, with NULL as the empty string.
pub type NamedRow = BTreeMap<String, String>;

/// A row of the server's process list.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ThreadActivity {
    /// The thread id.
    pub id: u64,
    /// The account's user name.
    pub user: String,
    /// Address of the client.
    pub host: String,
    /// The current database; empty for none.
    pub database: String,
    /// False if the thread waits for its client's next request.
    pub is_running: bool,
    /// Seconds in the current state.
    pub seconds: u64,
    /// The thread state.
    pub state: String,
    /// The running statement, with its literals.
    pub statement: String,
}

impl ServerConn {
    fn is_mariadb(&self) -> bool {
        self.version.contains("MariaDB")
    }

    async fn named_rows(&mut self, sql: &str) -> Result<Vec<NamedRow>, ShardError> {
        let response = self.run_internal(sql).await?;
        let (columns, _) = response.raw_rows().map_err(|e| self.broken(e))?;
        let rows = response.text_rows().map_err(|e| self.broken(e))?;
        let named = |row: Vec<String>| columns.iter().map(|c| c.name.clone()).zip(row).collect();
        Ok(rows.into_iter().map(named).collect())
    }

    /// Returns no rows through an adapter, where they would describe the dialect shard.
    async fn diagnostic_rows(&mut self, sql: &str) -> Result<Vec<NamedRow>, ShardError> {
        if !self.has(Capability::SystemTables) {
            return Ok(Vec::new());
        }
        self.named_rows(sql).await
    }

    /// Returns the process list rows of these threads, and of all threads that wait for a lock other than a
    /// row lock.
    pub async fn activity(&mut self, threads: &[u64]) -> Result<Vec<ThreadActivity>, ShardError> {
        let ids = String::from_iter(threads.iter().map(|id| format!(", {id}")));
        let sql = format!(
            "SELECT ID, USER, HOST, DB, COMMAND, TIME, STATE, LEFT(INFO, {STATEMENT_CHARS_MAX}) \
             FROM information_schema.PROCESSLIST \
             WHERE ID IN (0{ids}) OR STATE LIKE 'Waiting for % lock' LIMIT 1000"
        );
        let rows = if self.has(Capability::SystemTables) {
            self.run_internal(&sql).await?.text_rows()
        } else {
            Ok(self
                .ask_engine(
                    EngineCommand::Activity,
                    &Vec::from_iter(threads.iter().map(u64::to_string)),
                )
                .await?)
        };
        let thread = |row: Vec<String>| {
            let [id, user, host, database, command, seconds, state, statement] =
                row.try_into().ok()?;
            Some(ThreadActivity {
                id: id.parse().ok()?,
                user,
                host,
                database,
                is_running: command != "Sleep",
                seconds: seconds.parse().unwrap_or(0),
                state,
                statement,
            })
        };
        Ok(rows
            .map_err(|e| self.broken(e))?
            .into_iter()
            .filter_map(thread)
            .collect())
    }

    /// Returns true if any transaction waits for a row lock. Unlike [`Self::lock_waits`], it does not keep
    /// InnoDB's cache of transactions stale.
    pub async fn has_row_lock_waits(&mut self) -> Result<bool, ShardError> {
        if !self.has(Capability::SystemTables) {
            return Ok(!self.row_lock_waiters().await?.is_empty());
        }
        let sql = "SHOW GLOBAL STATUS LIKE 'Innodb_row_lock_current_waits'";
        let is_counted = self
            .named_rows(sql)
            .await?
            .iter()
            .any(|row| row.get("Value").is_none_or(|n| n != "0"));
        // MySQL's counter drifts.
        let sql = "SELECT 1 FROM performance_schema.data_lock_waits LIMIT 1";
        Ok(is_counted || !self.is_mariadb() && !self.named_rows(sql).await?.is_empty())
    }

    /// Returns the threads that wait for a row lock, as of the last call of [`Self::lock_waits`]. That omits
    /// waits whose blocker is unknown, such as all of them on MySQL without performance_schema.
    pub async fn row_lock_waiters(&mut self) -> Result<Vec<u64>, ShardError> {
        if !self.has(Capability::SystemTables) {
            let waits = self.lock_waits().await?.unwrap_or_default();
            return Ok(waits.iter().map(|wait| wait.thread_id).collect());
        }
        let sql = "SELECT trx_mysql_thread_id AS id FROM information_schema.INNODB_TRX \
                   WHERE trx_state = 'LOCK WAIT' LIMIT 1000";
        let rows = self.named_rows(sql).await?;
        Ok(rows
            .iter()
            .filter_map(|row| row.get("id")?.parse().ok())
            .collect())
    }

    /// Returns the EXPLAIN rows of the statement that a thread of this connection's account is running; empty
    /// if the server has none, as for a prepared statement on MySQL. MariaDB 10.9 adds the column `r_rows`.
    pub async fn explain_thread(&mut self, thread: u32) -> Result<Vec<NamedRow>, ShardError> {
        // On MariaDB the thread itself must reply, which it cannot do while it sleeps or waits.
        let show =
            |what| format!("SET STATEMENT max_statement_time = 0.3 FOR SHOW {what} FOR {thread}");
        let mut rows = if self.is_mariadb() {
            self.diagnostic_rows(&show("ANALYZE")).await
        } else {
            self.diagnostic_rows(&format!(
                "EXPLAIN FORMAT=TRADITIONAL FOR CONNECTION {thread}"
            ))
            .await
        };
        if matches!(&rows, Err(ShardError::Server { err, .. }) if err.code == ER_PARSE_ERROR) {
            rows = self.diagnostic_rows(&show("EXPLAIN")).await;
        }
        match rows {
            Err(ShardError::Server { .. }) => Ok(Vec::new()),
            rows => rows,
        }
    }

    /// Prepares an EXPLAIN of `statement` that does not wait for locks. Its settings stay on the connection.
    pub async fn prepare_explain(&mut self, statement: &[u8]) -> Result<u32, ShardError> {
        // If a timeout interrupts MariaDB while it opens a table, it caches the table without some of its
        // triggers, and writes fail.
        let time_limit = if self.is_mariadb() {
            "max_statement_time = 0"
        } else {
            "max_execution_time = 300"
        };
        // MySQL raises both lock timeouts to a second.
        let limits = format!(
            "SET autocommit = 1, lock_wait_timeout = 0, innodb_lock_wait_timeout = 0, {time_limit}, \
             sql_notes = 1, sql_select_limit = DEFAULT, character_set_results = utf8mb4"
        );
        self.run(&limits).await?;
        let text = [b"EXPLAIN FORMAT=TRADITIONAL ", statement].concat();
        self.prepare_internal(&text).await
    }

    /// Returns true if MySQL reports that a thread's statement scans a table without an index.
    pub async fn scans_without_index(&mut self, thread: u32) -> Result<bool, ShardError> {
        if self.is_mariadb() {
            return Ok(false);
        }
        let sql = format!(
            "SELECT 1 FROM performance_schema.events_statements_current \
             WHERE THREAD_ID = PS_THREAD_ID({thread}) AND NO_INDEX_USED > 0 AND END_EVENT_ID IS NULL"
        );
        Ok(!self.diagnostic_rows(&sql).await?.is_empty())
    }

    /// Returns the columns of each index of a table, in key order.
    pub async fn index_columns(
        &mut self,
        table: &TableName,
    ) -> Result<Vec<Vec<String>>, ShardError> {
        let sql = format!("SHOW INDEX FROM {}", table.quoted());
        let mut indexes: BTreeMap<_, Vec<String>> = BTreeMap::new();
        for mut row in self.named_rows(&sql).await? {
            let column = row.remove("Column_name").unwrap_or_default();
            indexes
                .entry(row.remove("Key_name"))
                .or_default()
                .push(column);
        }
        Ok(indexes.into_values().collect())
    }

    /// Returns the server's estimate of a table's rows.
    pub async fn estimated_rows(&mut self, table: &TableName) -> Result<u64, ShardError> {
        if !self.has(Capability::SystemTables) {
            let size = self
                .engine_values(EngineCommand::TableSizes, &[&table.database, &table.table])
                .await?;
            return Ok(size.get(2).and_then(|rows| rows.parse().ok()).unwrap_or(0));
        }
        // information_schema caches its estimate for a day on MySQL.
        self.explained_rows(&table.quoted()).await
    }

    /// Returns the optimizer's estimate of the rows that it reads for `from`: a quoted table name, with any
    /// WHERE clause.
    pub async fn explained_rows(&mut self, from: &str) -> Result<u64, ShardError> {
        // The default format is a tree on MySQL 9.
        let sql = format!("EXPLAIN FORMAT=TRADITIONAL SELECT * FROM {from}");
        let rows = self.named_rows(&sql).await?;
        Ok(rows
            .first()
            .and_then(|row| row.get("rows")?.parse().ok())
            .unwrap_or(0))
    }

    /// Returns the text of SHOW ENGINE INNODB STATUS, which contains literals.
    pub async fn innodb_status(&mut self) -> Result<String, ShardError> {
        let mut rows = self.diagnostic_rows("SHOW ENGINE INNODB STATUS").await?;
        Ok(rows
            .pop()
            .and_then(|mut row| row.remove("Status"))
            .unwrap_or_default())
    }
}
