//! Keeps rows that UPDATE IGNORE skips out of the undo log (docs/decisions/undo-log.md). When a unique key, a
//! foreign key or partitioning rejects a change, MariaDB still fires the AFTER triggers, with values that
//! were never stored.

use super::column;
use super::table::UndoTable;
use catalog::definition::{Column, TableDefinition};
use sql::ident::quote_name;

/// The alias under which the trigger reads its own table.
const AS_STORED: &str = "shardwright_as_stored";

/// Returns the positions in `columns` whose change can be rejected. Every key that can reject a change has an
/// index, and an indexed generated column may depend on any column.
pub(super) fn refusable(
    definition: &TableDefinition,
    columns: &[Column],
    indexed: &[String],
) -> Vec<usize> {
    let indexed: Vec<&Column> = indexed
        .iter()
        .filter_map(|n| definition.column(n))
        .collect();
    let may_follow = |c: &Column| {
        let mut all = indexed.iter();
        all.any(|i| i.generated.is_some() || i.name == c.name)
    };
    let places = 0..columns.len();
    places.filter(|i| may_follow(&columns[*i])).collect()
}

impl UndoTable {
    /// Wraps `then`, for an AFTER UPDATE trigger, so that it runs only if the update was stored. The read
    /// locks only what the writer has already locked; a plain read would see an old snapshot, or start one.
    pub(super) fn unless_skipped(&self, then: &str) -> String {
        let as_before = |row: &str| {
            let columns = self.refusable.iter().map(|i| &self.columns[*i]);
            let same: Vec<String> = columns.map(|c| column::same(c, "OLD", row)).collect();
            same.join(" AND ")
        };
        let key = self.key.iter().map(|i| {
            let name = quote_name(&self.columns[*i].name);
            format!("{AS_STORED}.{name} = OLD.{name}")
        });
        format!(
            "BEGIN DECLARE is_skipped BOOL DEFAULT FALSE; IF NOT ({}) THEN \
             SET is_skipped = (SELECT {} FROM {} AS {AS_STORED} FORCE INDEX (PRIMARY) WHERE {} \
             LIMIT 1 LOCK IN SHARE MODE); END IF; IF is_skipped IS NOT TRUE THEN {then}END IF; END; ",
            as_before("NEW"),
            as_before(AS_STORED),
            self.base_table(),
            key.collect::<Vec<_>>().join(" AND ")
        )
    }
}
