//! Reads foreign keys from InnoDB's dictionary on MariaDB. Searching the standard views by parent table would
//! open every table of the server.

use crate::read::{Row, rows};
use catalog::TableName;
use catalog::definition::{Action, ForeignKey};
use shard::{ServerConn, ShardError};
use std::collections::BTreeMap;

/// A foreign key with the table that has it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChildKey {
    /// The referencing table.
    pub child: TableName,
    /// The key, which names the parent.
    pub key: ForeignKey,
}

/// Returns all foreign keys of the server, or none if no key references `parent`. Needs PROCESS.
pub async fn read_if_referenced(
    conn: &mut ServerConn,
    parent: &TableName,
) -> Result<Vec<ChildKey>, ShardError> {
    let sql = format!(
        "SELECT ID, TYPE, {}, {} FROM information_schema.INNODB_SYS_FOREIGN",
        decoded("FOR_NAME"),
        decoded("REF_NAME")
    );
    let listed = rows(conn, &sql).await?;
    let mut keys =
        BTreeMap::from_iter(listed.iter().map(|row| (row.text(0), without_columns(row))));
    if !keys.values().any(|found| found.key.table == *parent) {
        return Ok(Vec::new());
    }
    let sql = "SELECT ID, FOR_COL_NAME, REF_COL_NAME FROM information_schema.INNODB_SYS_FOREIGN_COLS \
               ORDER BY POS";
    for row in rows(conn, sql).await? {
        if let Some(found) = keys.get_mut(&row.text(0)) {
            found.key.columns.push(row.text(1));
            found.key.referred.push(row.text(2));
        }
    }
    // A key may have been dropped between the two queries.
    keys.retain(|_, found| !found.key.columns.is_empty());
    Ok(keys.into_values().collect())
}

/// SQL expressions for the database and table in a file name. Names of Windows devices end in `@@@`.
fn decoded(column: &str) -> String {
    let part = |side: i8| {
        format!(
            "CONVERT(CONVERT(BINARY TRIM(TRAILING '@@@' FROM SUBSTRING_INDEX({column}, '/', {side})) \
             USING filename) USING utf8mb4)"
        )
    };
    format!("{}, {}", part(1), part(-1))
}

fn without_columns(row: &Row) -> ChildKey {
    let id = row.text(0);
    // TYPE has two bits for ON DELETE, then two for ON UPDATE.
    let actions: u8 = row.text(1).parse().unwrap_or_default();
    let action = |bits: u8| match bits & 0b11 {
        0 => Action::Restrict,
        1 => Action::Cascade,
        _ => Action::SetNull,
    };
    ChildKey {
        child: TableName::new(row.text(2), row.text(3)),
        key: ForeignKey {
            name: id.split_once('/').map_or(&*id, |(_, name)| name).into(),
            columns: Vec::new(),
            table: TableName::new(row.text(4), row.text(5)),
            referred: Vec::new(),
            on_delete: action(actions),
            on_update: action(actions >> 2),
        },
    }
}
