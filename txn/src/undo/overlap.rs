//! Keys into which ON UPDATE CASCADE of another key writes. No trigger sees the value that they get, and an
//! undo may need it to be free.

use super::obstacle::NotUndoable;
use catalog::TableName;
use catalog::definition::{Action, ForeignKey, TableDefinition, UniqueKey};
use std::collections::BTreeMap;

/// Why a table cannot be guarded, by the definitions of itself, its parents and its children.
pub(super) fn obstacle(
    table: &TableName,
    neighbours: &BTreeMap<TableName, TableDefinition>,
) -> Option<NotUndoable> {
    for (name, definition) in neighbours {
        let keys = || definition.foreign_keys.iter();
        for key in keys().filter(|k| k.on_update == Action::Cascade) {
            // A row could become the child of a new parent, which the undo takes away.
            let mut others = keys().filter(|k| k.table == *table && k.name != key.name);
            let foreign = others.find(|k| k.columns.iter().any(|c| has(&key.columns, c)));
            let mut own = definition.unique_keys.iter().filter(|_| name == table);
            let unique = own.find(|u| can_take(key, neighbours.get(&key.table), u));
            if let Some(other) = foreign.map(|k| &k.name).or(unique.map(|u| &u.name)) {
                let (table, key, other) = (name.clone(), key.name.clone(), other.clone());
                return Some(NotUndoable::Overlap { table, key, other });
            }
        }
    }
    None
}

/// True if the cascade can give a row a unique value that another has given up. It cannot where that value
/// names one parent: the guard keeps that parent, so no other gets its key.
fn can_take(key: &ForeignKey, parent: Option<&TableDefinition>, unique: &UniqueKey) -> bool {
    let is_prefix = |column: &String| {
        let mut names = unique.partial.iter().filter_map(|p| p.rsplit_once('('));
        names.any(|(name, _)| name.eq_ignore_ascii_case(column))
    };
    let is_referred =
        |u: &UniqueKey| u.partial.is_empty() && u.columns.iter().all(|c| has(&key.referred, c));
    let names_one = key.columns.iter().all(|c| unique.has(c))
        && parent.is_none_or(|p| p.unique_keys.iter().any(is_referred));
    !names_one && key.columns.iter().any(|c| unique.has(c) || is_prefix(c))
}

fn has(columns: &[String], name: &str) -> bool {
    columns.iter().any(|c| c.eq_ignore_ascii_case(name))
}
