//! Finds the tables that an undo affects. Reading a definition takes several statements, and a shard may have
//! hundreds of undo tables, so only the tables that the transaction has used are read.

use super::queries::{system_table_comment, system_tables, undo_tables_with};
use super::{UndoTable, table_metadata};
use catalog::TableName;
use shard::{ServerConn, ShardError};
use sql::literal::hex_bytes;

/// Tables of a shard that may have undo log entries.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LoggedTables {
    /// Tables whose changes can be undone.
    pub tables: Vec<UndoTable>,
    /// Undo tables (name, base table) whose base table has since been altered or dropped. As long as all DDL
    /// goes through the proxies, none of them has entries that are still needed.
    pub changed: Vec<(String, TableName)>,
}

impl LoggedTables {
    /// Reads every table of the shard that has an undo table.
    pub async fn all(conn: &mut ServerConn) -> Result<Self, ShardError> {
        let all = system_tables(conn, "undo").await?;
        Self::described(conn, all).await
    }

    /// Reads at least the tables in which a transaction has undo log entries. Uncommitted changes of its
    /// branch are not visible.
    pub async fn of(conn: &mut ServerConn, gid: &[u8; 16]) -> Result<Self, ShardError> {
        let used = undo_tables_with(conn, &format!("undo_gid = {}", hex_bytes(gid))).await?;
        Self::described(conn, used).await
    }

    async fn described(
        conn: &mut ServerConn,
        undo_tables: Vec<String>,
    ) -> Result<Self, ShardError> {
        let mut found = Self::default();
        for name in undo_tables {
            let comment = system_table_comment(conn, &name).await?.unwrap_or_default();
            let Some(table) = UndoTable::from_comment(&comment) else {
                // This happens if the server cannot open the undo table. Its entries must not be ignored.
                let (database, table) = name.split_once('.').unwrap_or_default();
                found
                    .changed
                    .push((name.clone(), TableName::new(database, table)));
                continue;
            };
            match table_metadata::read(conn, &table).await? {
                Some(Ok(undo)) if undo.has_shape(&comment) => found.tables.push(undo),
                _ => found.changed.push((name, table)),
            }
        }
        Ok(found)
    }
}
