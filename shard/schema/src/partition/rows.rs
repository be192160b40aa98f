//! Finds and deletes the rows of partitions on a shard, in short transactions.

use catalog::definition::Column;
use catalog::temporal::DateTime;
use catalog::{SameName, Table, TableName};
use shard::{ServerConn, ShardError};
use sql::ident::{quote_name, quote_names};
use sql::literal::quote_string;

/// The most rows that one transaction deletes.
const CHUNK_ROWS: u64 = 1_000;

/// READ COMMITTED locks no gaps, and releases the rows of other partitions at once. The short `wait_timeout`
/// frees the named lock of a frozen proxy. Foreign keys must not cascade.
const SESSION: [&str; 2] = [
    "SET SESSION sql_mode = '', time_zone = '+00:00', autocommit = 1, foreign_key_checks = 0, \
     unique_checks = 1, sql_safe_updates = 0, sql_big_selects = 1, innodb_lock_wait_timeout = 5, \
     lock_wait_timeout = 5, wait_timeout = 30",
    "SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED",
];

/// Prepares a new connection of the management account for the functions of this module.
pub async fn init_session(conn: &mut ServerConn) -> Result<(), ShardError> {
    for sql in SESSION {
        conn.run(sql).await?;
    }
    Ok(())
}

async fn first_column(conn: &mut ServerConn, sql: &str) -> Result<Vec<String>, ShardError> {
    let rows = conn.rows_of(sql).await?;
    Ok(rows
        .into_iter()
        .filter_map(|row| row.into_iter().next())
        .collect())
}

/// Reads a column of an `information_schema` table for one table.
async fn describe(
    conn: &mut ServerConn,
    column: &str,
    from: &str,
    condition: &str,
    table: &TableName,
) -> Result<Vec<String>, ShardError> {
    let [database, table] = [&table.database, &table.table].map(|name| quote_string(name));
    let sql = format!(
        "SELECT {column} FROM information_schema.{from} \
         WHERE TABLE_SCHEMA = {database} AND TABLE_NAME = {table} AND {condition}"
    );
    first_column(conn, &sql).await
}

/// Returns the names of the partitions that a table has by PARTITION BY.
pub async fn native_partitions(
    conn: &mut ServerConn,
    table: &TableName,
) -> Result<Vec<String>, ShardError> {
    describe(
        conn,
        "PARTITION_NAME",
        "PARTITIONS",
        "PARTITION_NAME IS NOT NULL",
        table,
    )
    .await
}

/// Returns true if DELETE would keep the table's rows as history.
pub async fn is_system_versioned(
    conn: &mut ServerConn,
    table: &TableName,
) -> Result<bool, ShardError> {
    let found = describe(
        conn,
        "1",
        "TABLES",
        "TABLE_TYPE = 'SYSTEM VERSIONED'",
        table,
    )
    .await?;
    Ok(!found.is_empty())
}

/// Returns the server's time in UTC.
pub async fn utc_time(conn: &mut ServerConn) -> Result<Option<DateTime>, ShardError> {
    let found = first_column(conn, "SELECT UTC_TIMESTAMP()").await?;
    Ok(found.first().and_then(|text| DateTime::parse(text)))
}

/// How a search reads rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RowRead {
    /// Sees the committed rows, without waiting.
    Snapshot,
    /// Waits for the writers of the rows.
    Locking,
}

/// Returns true if a row satisfies `condition`.
pub async fn has_rows(
    conn: &mut ServerConn,
    table: &TableName,
    condition: &str,
    read: RowRead,
) -> Result<bool, ShardError> {
    let table = table.quoted();
    let lock = match read {
        RowRead::Snapshot => "",
        RowRead::Locking => " LOCK IN SHARE MODE",
    };
    let sql = format!("SELECT 1 FROM {table} WHERE {condition} LIMIT 1{lock}");
    Ok(!first_column(conn, &sql).await?.is_empty())
}

/// Deletes the rows that satisfy a condition, chunk by chunk. A chunk that fails can be retried.
pub struct ChunkedDelete {
    table: String,
    condition: String,
    /// The primary key columns, while the table is scanned in their order. Without an index on the sharding
    /// key, each chunk would otherwise read again all rows that stay.
    scan_key: Option<Vec<String>>,
    /// True once the variables `@low_*` hold the primary key up to which rows are deleted.
    has_low: bool,
}

impl ChunkedDelete {
    /// Chooses how to find the rows.
    pub async fn new(
        conn: &mut ServerConn,
        table: &Table,
        condition: &str,
    ) -> Result<Self, ShardError> {
        let is_leading = "SEQ_IN_INDEX = 1 AND SUB_PART IS NULL";
        let leading = describe(conn, "COLUMN_NAME", "STATISTICS", is_leading, &table.name).await?;
        let first = table.sharding().and_then(|s| s.key.first());
        let is_indexed = first.is_some_and(|key| leading.iter().any(|c| c.is_name(&key.name)));
        let is_ordered =
            |name: &String| table.definition.column(name).is_some_and(sorts_as_variable);
        let primary = table
            .definition
            .unique_keys
            .iter()
            .find(|k| k.name == "PRIMARY");
        let primary = primary
            .filter(|k| !is_indexed && k.partial.is_empty() && k.columns.iter().all(is_ordered));
        Ok(Self {
            table: table.name.quoted(),
            condition: condition.to_string(),
            scan_key: primary.map(|key| key.columns.clone()),
            has_low: false,
        })
    }

    /// Deletes the next chunk. Returns false if the statement, which waits for uncommitted rows, left none.
    pub async fn next(&mut self, conn: &mut ServerConn) -> Result<bool, ShardError> {
        let table = &self.table;
        let mut condition = self.condition.clone();
        let Some(key) = &self.scan_key else {
            let sql = format!("DELETE FROM {table} WHERE {condition} LIMIT {CHUNK_ROWS}");
            return Ok(delete(conn, &sql).await? == CHUNK_ROWS);
        };
        if self.has_low {
            condition = format!("{condition} AND {}", compared(key, ">", "low"));
        }
        let high = Vec::from_iter((0..key.len()).map(|n| format!("@high_{n}"))).join(", ");
        let columns = quote_names(key);
        let skipped = CHUNK_ROWS - 1;
        conn.run("SET @high_0 = NULL").await?;
        let sql = format!(
            "SELECT {columns} INTO {high} FROM {table} FORCE INDEX (PRIMARY) WHERE {condition} \
             ORDER BY {columns} LIMIT {skipped}, 1"
        );
        conn.run(&sql).await?;
        if conn.run("SELECT @high_0 IS NULL").await?.number() != Some(0) {
            // The rest is less than a chunk.
            self.scan_key = None;
            return Ok(true);
        }
        let below = compared(key, "<", "high");
        let sql = format!("DELETE FROM {table} WHERE {condition} AND {below} LIMIT {CHUNK_ROWS}");
        let deleted = delete(conn, &sql).await?;
        let advance = Vec::from_iter((0..key.len()).map(|n| format!("@low_{n} = @high_{n}")));
        conn.run(&format!("SET {}", advance.join(", "))).await?;
        self.has_low = true;
        // The scan only saves time, so it ends if it makes no progress.
        self.scan_key.take_if(|_| deleted == 0);
        Ok(true)
    }
}

/// Runs a DELETE, and returns the number of its rows.
async fn delete(conn: &mut ServerConn, sql: &str) -> Result<u64, ShardError> {
    Ok(conn
        .run_write(sql)
        .await?
        .ok
        .map_or(0, |ok| ok.affected_rows))
}

/// Returns true if a user variable with a value of the column compares in the column's order.
fn sorts_as_variable(column: &Column) -> bool {
    let kind = column.base_type();
    [
        "int",
        "char",
        "binary",
        "decimal",
        "date",
        "datetime",
        "timestamp",
        "uuid",
    ]
    .iter()
    .any(|suffix| kind.ends_with(suffix) && !kind.ends_with("point"))
}

/// The condition that the key is equal to the variables `@{prefix}_*`, or compares to them by `operator`.
fn compared(key: &[String], operator: &str, prefix: &str) -> String {
    let columns = key.iter().map(|name| quote_name(name)).enumerate();
    columns.rev().fold("TRUE".to_string(), |rest, (n, column)| {
        format!("({column} {operator} @{prefix}_{n} OR {column} = @{prefix}_{n} AND {rest})")
    })
}
