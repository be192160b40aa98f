//! The rows that a transaction has locked by a unique key. Only the transaction itself can move them, so
//! their shards are known until it writes to their tables or rolls back to a savepoint.

use catalog::{KeyValue, ShardId, TableName};
use peers::call::TableBits;

/// The maximum number of rows; the oldest is forgotten first.
const ROWS_MAX: usize = 64;

/// A locked row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct LockedRow {
    pub table: TableName,
    /// The query that finds the row, which identifies its table, unique key and value.
    pub select: String,
    /// The catalog epoch at which the row was found.
    pub epoch: u64,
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

    /// Returns the row that `select` finds.
    pub(crate) fn get(&self, select: &str, epoch: u64) -> Option<&LockedRow> {
        self.0
            .iter()
            .find(|row| row.epoch == epoch && row.select == select)
    }

    pub(crate) fn extend(&mut self, rows: Vec<LockedRow>) {
        self.0.extend(rows);
        let excess = self.0.len().saturating_sub(ROWS_MAX);
        self.0.drain(..excess);
    }

    /// Removes and returns the rows of a table.
    pub(crate) fn take(&mut self, table: &TableName) -> Vec<LockedRow> {
        self.0.extract_if(.., |row| row.table == *table).collect()
    }

    /// Forgets the rows that a write to these tables may affect.
    pub(crate) fn forget(&mut self, written: TableBits) {
        self.0.retain(|row| !row.depends_on.intersects(written));
    }
}
