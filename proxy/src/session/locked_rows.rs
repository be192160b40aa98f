//! The rows that a transaction has locked by a unique key. Only the transaction itself can move them, so
//! their shards are known until it writes to their tables or rolls back to a savepoint.

use catalog::{Catalog, KeyValue, ShardId, Table, TableName};
use peers::call::TableBits;
use std::sync::Arc;

/// The maximum number of rows; the oldest is forgotten first.
const ROWS_MAX: usize = 64;

/// A locked row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct LockedRow {
    /// The table as it was when the row was found. `shard`, `key` and `depends_on` rely on nothing else.
    pub table: Arc<Table>,
    /// The query that finds the row, which identifies its table, unique key and value.
    pub select: String,
    pub shard: ShardId,
    /// The sharding key; empty if it is not known exactly.
    pub key: Vec<KeyValue>,
    /// The tables whose changes may affect the row.
    pub depends_on: TableBits,
}

/// The most recently locked rows of a transaction.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct LockedRows(Vec<LockedRow>);

impl LockedRows {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the row that `select` finds, unless its table has been altered or resharded since.
    pub(crate) fn get(&self, select: &str, catalog: &Catalog) -> Option<&LockedRow> {
        let is_current = |table: &Arc<Table>| catalog.tables.get(&table.name) == Some(table);
        self.0
            .iter()
            .find(|row| row.select == select && is_current(&row.table))
    }

    pub(crate) fn extend(&mut self, rows: Vec<LockedRow>) {
        self.0.extend(rows);
        let excess = self.0.len().saturating_sub(ROWS_MAX);
        self.0.drain(..excess);
    }

    /// Removes and returns the rows of a table.
    pub(crate) fn take(&mut self, table: &TableName) -> Vec<LockedRow> {
        self.0
            .extract_if(.., |row| row.table.name == *table)
            .collect()
    }

    /// Forgets the rows that a write to these tables may affect.
    pub(crate) fn forget(&mut self, written: TableBits) {
        self.0.retain(|row| !row.depends_on.intersects(written));
    }
}
