//! Detects keys that the ON UPDATE CASCADE of another key writes into. No trigger sees the new value, and an
//! undo may need that value to be free.

use super::restrictions::NotUndoable;
use super::table::{is_unique, shares_column};
use catalog::TableName;
use catalog::definition::{Action, ForeignKey, TableDefinition, UniqueKey};
use std::collections::BTreeMap;

/// Returns why global row locks cannot protect a table, given the definitions of the table, its parents and
/// its children.
pub(super) fn obstacle(
    table: &TableName,
    neighbours: &BTreeMap<TableName, TableDefinition>,
) -> Option<NotUndoable> {
    for (name, definition) in neighbours {
        let keys = || definition.foreign_keys.iter();
        for key in keys().filter(|k| k.on_update == Action::Cascade) {
            // A row could become the child of a new parent, which the undo deletes.
            let mut others = keys().filter(|k| k.table == *table && k.name != key.name);
            let foreign = others.find(|k| shares_column(&k.columns, &key.columns));
            let mut own = definition.unique_keys.iter().filter(|_| name == table);
            let unique = own.find(|u| can_take(key, neighbours.get(&key.table), u));
            if let Some(other) = foreign.map(|k| &k.name).or(unique.map(|u| &u.name)) {
                let table = name.clone();
                let key = key.name.clone();
                let other = other.clone();
                return Some(NotUndoable::Overlap { table, key, other });
            }
        }
    }
    None
}

/// Returns true if the cascade can give a row a unique value that another row has released. It cannot if that
/// value identifies one parent: the global row lock protects that parent, so no other row gets its key.
fn can_take(key: &ForeignKey, parent: Option<&TableDefinition>, unique: &UniqueKey) -> bool {
    let is_prefix = |column: &String| {
        let mut names = unique.partial.iter().filter_map(|p| p.rsplit_once('('));
        names.any(|(name, _)| name.eq_ignore_ascii_case(column))
    };
    let names_one = key.columns.iter().all(|c| unique.has(c))
        && parent.is_none_or(|p| is_unique(p, &key.referred));
    !names_one && key.columns.iter().any(|c| unique.has(c) || is_prefix(c))
}
