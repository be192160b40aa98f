//! Restricts a job's tables to the rows that change shards, and estimates the pause for moving these.

use crate::model::moving_table::MovingTable;
use crate::model::row_filter::RowFilter;
use catalog::{Catalog, Placement, ShardId};
use sql::ident::quote_name;

/// The part of the pause that does not depend on the rows, in milliseconds.
const PAUSE_BASE_MS: u64 = 50;
/// Rows and bytes that a cutover moves per millisecond on a small machine.
const ROWS_PER_MS: u64 = 15;
const BYTES_PER_MS: u64 = 20_000;

/// A number of rows and the length of their values.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct MoveSize {
    pub rows: u64,
    pub bytes: u64,
}

impl MoveSize {
    /// Returns how long a cutover that moves these rows is expected to buffer statements.
    pub(crate) fn pause_ms(self) -> u64 {
        PAUSE_BASE_MS + self.rows / ROWS_PER_MS + self.bytes / BYTES_PER_MS
    }
}

impl std::ops::AddAssign for MoveSize {
    fn add_assign(&mut self, more: Self) {
        self.rows += more.rows;
        self.bytes += more.bytes;
    }
}

/// Limits each table to its moving rows. Fails with the reason why a table needs a table swap.
pub(crate) fn restrict(catalog: &Catalog, tables: &mut [MovingTable]) -> Result<(), String> {
    for table in tables {
        let name = &table.name;
        // Inserts and deletes in the serving table would fire these.
        if let Some(trigger) = table.triggers.first() {
            return Err(format!("{name} has the trigger {}", trigger.name));
        }
        if let Some(key) = table.foreign_keys.iter().find(|k| k.changes_rows()) {
            return Err(format!("{name} has the cascading foreign key {}", key.name));
        }
        let from = catalog.tables.get(name).and_then(|t| t.sharding());
        let (Some(from), Placement::Sharded(to)) = (from, &table.to) else {
            return Err(format!("{name} is not sharded"));
        };
        let filter = RowFilter::of(from, to).map_err(|why| format!("{name}: {why}"))?;
        table.sources.clone_from(&filter.sources);
        table.targets.clone_from(&filter.targets);
        table.filter = Some(filter);
    }
    Ok(())
}

/// Returns an expression for the length of a row's values, in bytes.
pub(crate) fn row_bytes(catalog: &Catalog, table: &MovingTable) -> String {
    let known = catalog.tables.get(&table.name).into_iter();
    let stored = known
        .flat_map(|t| &t.definition.columns)
        .filter(|c| c.generated.is_none());
    let lengths = stored.map(|c| format!(" + IFNULL(OCTET_LENGTH({}), 0)", quote_name(&c.name)));
    format!("0{}", String::from_iter(lengths))
}

impl MovingTable {
    /// Narrows a condition on the serving table to the rows that are read for copying.
    pub(crate) fn copied_rows(&self, condition: &str) -> String {
        match &self.filter {
            Some(filter) => format!("({condition}) AND {}", filter.candidates()),
            None => condition.to_string(),
        }
    }

    /// Narrows a condition on the serving table to the rows that the shadow tables must have.
    pub(crate) fn verified_rows(&self, condition: &str) -> String {
        match &self.filter {
            Some(filter) => format!("({condition}) AND {}", filter.moving),
            None => condition.to_string(),
        }
    }

    /// True if a row that was read for copying, and belongs on `shard`, turns out not to move.
    pub(crate) fn stays_on(&self, shard: ShardId) -> bool {
        let filter = self.filter.as_ref();
        filter.is_some_and(|f| f.undecided.is_some() && f.sources.contains(&shard))
    }
}
