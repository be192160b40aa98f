//! What the catalog alone says about undo logs: when they are set up, and which tables have restrictions.

use super::table::{UndoMetadata, UndoTable, has_delete_trigger};
use crate::mode::TransactionMode;
use catalog::definition::Action;
use catalog::{Catalog, Table, TableName};
use sql::Flavor;

/// Returns true if every table keeps its undo log, whether or not a transaction has needed it yet.
pub fn is_set_up_ahead(catalog: &Catalog, flavor: Flavor) -> bool {
    let is_wanted = match catalog.setting("undo_log_setup") {
        Some("ahead") => flavor.mariadb,
        Some("on_demand") => false,
        _ => TransactionMode::Auto.effective(catalog, flavor) == TransactionMode::Compensating,
    };
    is_wanted && catalog.shards.len() > 1
}

/// Returns the tables to which a delete from this table cascades, nearest first.
pub fn cascade_children<'c>(catalog: &'c Catalog, table: &'c TableName) -> Vec<&'c TableName> {
    let (mut found, mut next) = (vec![table], 0);
    while let Some(parent) = found.get(next).copied() {
        for child in catalog.tables.values() {
            let mut keys = child.definition.foreign_keys.iter();
            let cascades = keys.any(|k| k.table == *parent && k.on_delete == Action::Cascade);
            if cascades && !found.contains(&&child.name) {
                found.push(&child.name);
            }
        }
        next += 1;
    }
    found.split_off(1)
}

/// Returns why a participant cannot make some or all changes to a table. A shard may find other reasons, such
/// as the storage engine, that the catalog does not record.
pub fn restriction(catalog: &Catalog, table: &Table) -> Option<String> {
    if table.is_view() {
        return None;
    }
    let metadata = UndoMetadata {
        engine: "InnoDB".into(),
        ..UndoMetadata::default()
    };
    if let Err(why) = UndoTable::of(&table.name, &table.definition, &metadata) {
        return Some(why.to_string());
    }
    table.definition.foreign_keys.iter().find_map(|key| {
        let is_cycle = || {
            key.table == table.name || cascade_children(catalog, &table.name).contains(&&key.table)
        };
        let what = match (key.on_delete, key.on_update) {
            (Action::SetNull | Action::SetDefault, _) => format!("ON DELETE {}", key.on_delete),
            (Action::Cascade, _) if is_cycle() => "ON DELETE CASCADE in a cycle".into(),
            (Action::Cascade, _) if has_delete_trigger(&table.definition) => {
                "ON DELETE CASCADE to a table with a DELETE trigger".into()
            }
            (_, Action::Restrict) => return None,
            (_, action) => format!("ON UPDATE {action}"),
        };
        Some(format!("its foreign key {} has {what}", key.name))
    })
}
