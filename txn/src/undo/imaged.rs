//! Which tables an undo is about. To read a definition takes several statements, and a shard may keep images
//! of hundreds of tables: only those are read in which the transaction has left something.

use super::UndoTable;
use super::marks::NO_SUCH_TABLE;
use super::name::guard_table;
use super::setup::{read, texts, undo_tables};
use super::table::literal;
use catalog::TableName;
use shard::{ServerConn, ShardError};

/// Undo tables that one statement asks.
const TABLES_AT_ONCE: usize = 50;

/// Tables of a shard of which there may be images.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Imaged {
    /// Those that can be undone.
    pub tables: Vec<UndoTable>,
    /// Undo tables whose tables have another definition by now, or are gone. While the tables are changed
    /// through the proxies alone, none of these has images that are needed.
    pub changed: Vec<(String, TableName)>,
}

impl Imaged {
    /// Every table of the shard of which there may be images.
    pub async fn all(conn: &mut ServerConn) -> Result<Self, ShardError> {
        let all = undo_tables(conn).await?;
        Self::described(conn, all).await
    }

    /// At least those in which a transaction has images or marks. What its branch has not committed yet is
    /// not seen.
    pub async fn of(conn: &mut ServerConn, gid: &[u8; 16]) -> Result<Self, ShardError> {
        let mut used = Vec::new();
        for some in undo_tables(conn).await?.chunks(TABLES_AT_ONCE) {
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
            let Some(table) = UndoTable::noted(&comment) else {
                // So it is with a table that the server cannot open: its images must not be passed over.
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

/// Those of some undo tables (name, comment) that a transaction may have used.
async fn used_by(
    conn: &mut ServerConn,
    undo_tables: &[(String, String)],
    gid: &[u8; 16],
) -> Result<Vec<(String, String)>, ShardError> {
    let gid = literal(gid);
    // Triggers along foreign keys can leave marks where there is no image.
    let is_used = undo_tables.iter().map(|(images, _)| {
        format!(
            "EXISTS (SELECT 1 FROM {images} WHERE undo_gid = {gid}) OR \
             EXISTS (SELECT 1 FROM {} WHERE gid = {gid})",
            guard_table(images)
        )
    });
    let sql = format!("SELECT {}", is_used.collect::<Vec<_>>().join(", "));
    let answers = match texts(conn, &sql).await {
        Ok(rows) => rows.concat(),
        // One of them went with its table just now, or an earlier version made no guard table.
        Err(ShardError::Server { err, .. }) if err.code == NO_SUCH_TABLE => Vec::new(),
        Err(e) => return Err(e),
    };
    let all = undo_tables.iter().enumerate();
    let used = all.filter(|(i, _)| answers.get(*i).is_none_or(|answer| answer != "0"));
    Ok(used.map(|(_, table)| table.clone()).collect())
}
