//! Queries for the undo tables of a shard.

use super::name::SCHEMA;
use errors::number::ER_NO_SUCH_TABLE;
use shard::{ServerConn, ShardError};

/// Maximum number of undo tables probed by one statement.
const TABLES_PER_QUERY: usize = 50;

/// Returns all values that a query selects, or none if one of its tables does not exist.
pub(super) async fn values_if_exists(
    conn: &mut ServerConn,
    sql: &str,
) -> Result<Vec<String>, ShardError> {
    match conn.rows_of(sql).await {
        Err(ShardError::Server { err, .. }) if err.code == ER_NO_SUCH_TABLE => Ok(Vec::new()),
        rows => Ok(rows?.concat()),
    }
}

/// Runs a DELETE and returns its row count, which is 0 if the table does not exist.
pub(super) async fn delete_if_exists(conn: &mut ServerConn, sql: &str) -> Result<u64, ShardError> {
    match conn.run(sql).await {
        Err(ShardError::Server { err, .. }) if err.code == ER_NO_SUCH_TABLE => Ok(0),
        result => Ok(result?.ok.as_ref().map_or(0, |ok| ok.affected_rows)),
    }
}

/// Returns the comment of the system table with this qualified name, if the table exists.
pub(super) async fn system_table_comment(
    conn: &mut ServerConn,
    table: &str,
) -> Result<Option<String>, ShardError> {
    let sql = format!(
        "SELECT TABLE_COMMENT FROM information_schema.TABLES WHERE TABLE_SCHEMA = '{SCHEMA}' \
         AND TABLE_NAME = '{}'",
        table.rsplit('.').next().unwrap_or_default()
    );
    Ok(conn.rows_of(&sql).await?.concat().pop())
}

/// Returns the qualified names of the system tables that begin with `kind`, without opening them.
pub(super) async fn system_tables(
    conn: &mut ServerConn,
    kind: &str,
) -> Result<Vec<String>, ShardError> {
    let sql = format!("SHOW TABLES FROM {SCHEMA} LIKE '{kind}\\_%'");
    let names = conn.rows_of(&sql).await?.concat();
    Ok(names
        .iter()
        .map(|name| format!("{SCHEMA}.{name}"))
        .collect())
}

/// Returns the qualified names of at least those undo tables that have an entry which satisfies `condition`.
pub(super) async fn undo_tables_with(
    conn: &mut ServerConn,
    condition: &str,
) -> Result<Vec<String>, ShardError> {
    let mut found = Vec::new();
    for some in system_tables(conn, "undo").await?.chunks(TABLES_PER_QUERY) {
        let probe = |table| format!("EXISTS (SELECT 1 FROM {table} WHERE {condition})");
        let sql = format!(
            "SELECT {}",
            Vec::from_iter(some.iter().map(probe)).join(", ")
        );
        // There are no results if an undo table was just dropped with its table.
        let mut results = values_if_exists(conn, &sql).await?.into_iter();
        let used = some
            .iter()
            .filter(|_| results.next().is_none_or(|result| result != "0"));
        found.extend(used.cloned());
    }
    Ok(found)
}
