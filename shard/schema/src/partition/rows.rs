//! Finds the rows of partitions on a shard.

use catalog::temporal::DateTime;
use catalog::{SameName, Table, TableName};
use shard::{ServerConn, ShardError};
use sql::literal::quote_string;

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

/// Returns true if an index of the table begins with the first column of its sharding key.
pub async fn is_sharding_key_indexed(
    conn: &mut ServerConn,
    table: &Table,
) -> Result<bool, ShardError> {
    let is_leading = "SEQ_IN_INDEX = 1 AND SUB_PART IS NULL";
    let leading = describe(conn, "COLUMN_NAME", "STATISTICS", is_leading, &table.name).await?;
    let first = table.sharding().and_then(|s| s.key.first());
    Ok(first.is_some_and(|key| leading.iter().any(|c| c.is_name(&key.name))))
}
