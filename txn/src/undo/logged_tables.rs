//! Finds the tables that an undo affects. Reading a definition takes several statements, and a shard may have
//! hundreds of undo tables, so only the tables that the transaction has used are read.

use super::UndoTable;
use super::lock_records::NO_SUCH_TABLE;
use super::name::lock_table_of;
use super::setup::{read, texts, undo_tables};
use super::table::literal;
use catalog::TableName;
use shard::{ServerConn, ShardError};

/// Maximum number of undo tables probed by one statement.
const TABLES_PER_QUERY: usize = 50;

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
        let all = undo_tables(conn).await?;
        Self::described(conn, all).await
    }

    /// Reads at least the tables in which a transaction has undo log entries or lock records. Uncommitted
    /// changes of its branch are not visible.
    pub async fn of(conn: &mut ServerConn, gid: &[u8; 16]) -> Result<Self, ShardError> {
        let mut used = Vec::new();
        for some in undo_tables(conn).await?.chunks(TABLES_PER_QUERY) {
            used.extend(used_by(conn, some, gid).await?);
        }
        Self::described(conn, used).await
    }

    async fn described(
        conn: &mut ServerConn,
        undo_tables: Vec<(String, String)>,
    ) -> Result<Self, ShardError> {
        let mut found = Self::default();
        for (name, comment) in undo_tables {
            let Some(table) = UndoTable::from_comment(&comment) else {
                // This happens if the server cannot open the undo table. Its entries must not be ignored.
                let (database, table) = name.split_once('.').unwrap_or_default();
                found
                    .changed
                    .push((name.clone(), TableName::new(database, table)));
                continue;
            };
            match read(conn, &table).await? {
                Some(Ok(undo)) if undo.has_shape(&comment) => found.tables.push(undo),
                _ => found.changed.push((name, table)),
            }
        }
        Ok(found)
    }
}

/// Returns those of the undo tables (name, comment) that a transaction may have used.
async fn used_by(
    conn: &mut ServerConn,
    undo_tables: &[(String, String)],
    gid: &[u8; 16],
) -> Result<Vec<(String, String)>, ShardError> {
    let gid = literal(gid);
    // Foreign key triggers can insert lock records without an undo log entry.
    let is_used = undo_tables.iter().map(|(log_table, _)| {
        format!(
            "EXISTS (SELECT 1 FROM {log_table} WHERE undo_gid = {gid}) OR \
             EXISTS (SELECT 1 FROM {} WHERE gid = {gid})",
            lock_table_of(log_table)
        )
    });
    let sql = format!("SELECT {}", is_used.collect::<Vec<_>>().join(", "));
    let results = match texts(conn, &sql).await {
        Ok(rows) => rows.concat(),
        // An undo table was just dropped with its table.
        Err(ShardError::Server { err, .. }) if err.code == NO_SUCH_TABLE => Vec::new(),
        Err(e) => return Err(e),
    };
    let all = undo_tables.iter().enumerate();
    let used = all.filter(|(i, _)| results.get(*i).is_none_or(|result| result != "0"));
    Ok(used.map(|(_, table)| table.clone()).collect())
}
