//! Divides the tables of a snapshot into key ranges, which its readers take in turn.

use crate::definitions::DumpedTable;
use crate::sink::SnapshotError;
use bulk::{KeyBound, TableScan};
use instance::InstanceConn;
use mysql_async::Row;
use mysql_async::prelude::Queryable;
use tokio::sync::Mutex;

/// The approximate size of a chunk, and the limits on its rows.
const CHUNK_BYTES: u64 = 16 << 20;
const CHUNK_ROWS_MIN: u64 = 100;
const CHUNK_ROWS_MAX: u64 = 100_000;

/// Some rows of one table.
pub(crate) struct RowChunk<'t> {
    pub table: &'t DumpedTable,
    pub condition: String,
}

/// The rows that no reader has taken yet.
pub(crate) struct ChunkQueue<'t>(Mutex<Remaining<'t>>);

struct Remaining<'t> {
    /// The current table comes last.
    tables: Vec<&'t DumpedTable>,
    /// The key up to which it is taken.
    after: Option<KeyBound>,
}

impl<'t> ChunkQueue<'t> {
    pub(crate) fn new(tables: impl Iterator<Item = &'t DumpedTable>) -> Self {
        let mut tables = Vec::from_iter(tables);
        // Large tables that cannot be divided start first, so that no reader ends long after the others.
        tables.sort_by_key(|table| (table.chunk_key.is_none(), table.bytes));
        let after = None;
        Self(Mutex::new(Remaining { tables, after }))
    }

    /// Takes the next chunk, whose end `reader` looks up in the snapshot.
    pub(crate) async fn next(
        &self,
        reader: &mut InstanceConn,
    ) -> Result<Option<RowChunk<'t>>, SnapshotError> {
        let mut remaining = self.0.lock().await;
        let Some(table) = remaining.tables.last().copied() else {
            return Ok(None);
        };
        let Some(key) = table.chunk_key.clone() else {
            remaining.tables.pop();
            let condition = "TRUE".to_string();
            return Ok(Some(RowChunk { table, condition }));
        };
        let scan = TableScan {
            from: format!("{} {}", table.rows.name, key.index_hint()),
            key,
            filter: None,
            large_bytes: None,
        };
        let rows = (CHUNK_BYTES / table.row_bytes.max(1)).clamp(CHUNK_ROWS_MIN, CHUNK_ROWS_MAX);
        let low = remaining.after.as_ref();
        let sql = scan.key_query(low, None, rows);
        let last: Option<Row> = reader.conn.query_first(sql).await?;
        let end = last.map(|row| scan.key.literals(&texts(&row)));
        let condition = scan.condition(low, end.as_ref());
        if end.is_none() {
            remaining.tables.pop();
        }
        remaining.after = end;
        Ok(Some(RowChunk { table, condition }))
    }
}

fn texts(row: &Row) -> Vec<String> {
    let text = |index| row.get_opt(index).and_then(Result::ok).unwrap_or_default();
    (0..row.len()).map(text).collect()
}
