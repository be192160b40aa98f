//! Reads the table metadata that undo needs besides columns, unique keys and triggers.

use super::setup::texts;
use super::{Cascade, UndoMetadata};
use catalog::TableName;
use shard::{ServerConn, ShardError};
use sql::ident::{quote_qualified, quote_string};

pub(super) async fn read(
    conn: &mut ServerConn,
    table: &TableName,
) -> Result<UndoMetadata, ShardError> {
    let (db, name) = (
        quote_string(&table.database, false),
        quote_string(&table.table, false),
    );
    let is_it = format!("TABLE_SCHEMA = {db} AND TABLE_NAME = {name}");
    let sql = format!(
        "SELECT COALESCE(ENGINE, TABLE_TYPE), TABLE_TYPE FROM information_schema.TABLES WHERE {is_it}"
    );
    let mut kind = texts(conn, &sql).await?.into_iter().flatten();
    let (engine, kind) = (kind.next().unwrap_or_default(), kind.next());
    let sql =
        format!("SELECT DISTINCT COLUMN_NAME FROM information_schema.STATISTICS WHERE {is_it}");
    Ok(UndoMetadata {
        engine,
        is_versioned: kind.as_deref() == Some("SYSTEM VERSIONED"),
        has_period: kind.as_deref() == Some("BASE TABLE") && has_period(conn, table).await?,
        indexed: texts(conn, &sql).await?.concat(),
        referring: referring(conn, &db, &name).await?,
    })
}

/// Parses SHOW CREATE TABLE, because information_schema has no periods before MariaDB 11.4.
async fn has_period(conn: &mut ServerConn, table: &TableName) -> Result<bool, ShardError> {
    let table = quote_qualified(&table.database, &table.table);
    let result = conn.run(&format!("SHOW CREATE TABLE {table}")).await?;
    // Read bytes: defaults of binary columns are shown unescaped.
    let (_, rows) = result.rows().map_err(|e| conn.broken(e))?;
    let shown = rows.iter().filter_map(|row| row.get(1)?.as_deref());
    let mut lines = shown.flat_map(|text| text.split(|b| *b == b'\n'));
    Ok(lines.any(|line| line.starts_with(b"  PERIOD FOR ")))
}

/// Reads the foreign keys that reference a table. `db` and `table` are quoted string literals.
async fn referring(
    conn: &mut ServerConn,
    db: &str,
    table: &str,
) -> Result<Vec<Cascade>, ShardError> {
    let sql = format!(
        "SELECT CONSTRAINT_SCHEMA, TABLE_NAME, CONSTRAINT_NAME, DELETE_RULE, UPDATE_RULE \
         FROM information_schema.REFERENTIAL_CONSTRAINTS \
         WHERE UNIQUE_CONSTRAINT_SCHEMA = {db} AND REFERENCED_TABLE_NAME = {table} ORDER BY 1, 2, 3"
    );
    let mut found = Vec::new();
    for row in texts(conn, &sql).await? {
        let Ok([schema, child, key, delete, update]) = <[String; 5]>::try_from(row) else {
            continue;
        };
        let cascades = |rule: &str| !["RESTRICT", "NO ACTION"].contains(&rule);
        let (on_delete, on_update) = (cascades(&delete), cascades(&update));
        let [in_schema, of_child, of_key] = [&schema, &child, &key].map(|n| quote_string(n, false));
        let sql = format!(
            "SELECT COLUMN_NAME, REFERENCED_COLUMN_NAME FROM information_schema.KEY_COLUMN_USAGE \
             WHERE TABLE_SCHEMA = {in_schema} AND TABLE_NAME = {of_child} AND CONSTRAINT_NAME = {of_key} \
             ORDER BY ORDINAL_POSITION"
        );
        let columns = texts(conn, &sql).await?.into_iter();
        let pair = |row: Vec<String>| <[String; 2]>::try_from(row).ok().map(|[a, b]| (a, b));
        let columns: Vec<(String, String)> = columns.filter_map(pair).collect();
        let referred = columns.iter().map(|(_, referred)| referred.clone());
        found.push(Cascade {
            key,
            on_delete,
            on_update: referred.filter(|_| on_update).collect(),
            child: quote_qualified(&schema, &child),
            columns,
        });
    }
    Ok(found)
}
