//! Rows that UPDATE IGNORE leaves as they are (decision 53). Where a unique key, a foreign key or the
//! partitions refuse a change, MariaDB still runs the triggers behind it, with values that were never stored.

use super::column;
use super::table::UndoTable;
use catalog::definition::{Column, TableDefinition};
use sql::ident::quote_name;

/// The alias under which the trigger reads its own table. Triggers of earlier versions do not have it.
pub(super) const AS_STORED: &str = "shardwright_as_stored";

/// Places of the `columns` whose change can be refused: all of these keys have an index. That of a generated
/// column may follow from any.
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
    /// `then`, in the trigger behind an update, unless the row is still as it was. The read locks what the
    /// writer has locked already: a plain one would see an old snapshot, or begin one.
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
            self.real(),
            key.collect::<Vec<_>>().join(" AND ")
        )
    }
}
