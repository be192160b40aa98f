//! What the catalog alone says about undo logs: when they are set up, and which tables have restrictions.

use super::cascade_graph::CascadeGraph;
use super::table::{UndoMetadata, UndoTable, is_unique};
use crate::mode::TransactionMode;
use catalog::definition::{Action, ForeignKey};
use catalog::{Catalog, Table, TableName};
use sql::Flavor;
use std::collections::BTreeSet;

/// Returns true if every table keeps its undo log, whether or not a transaction has needed it yet.
pub fn is_set_up_ahead(catalog: &Catalog, flavor: Flavor) -> bool {
    let is_wanted = match catalog.setting("undo_log_setup") {
        Some("ahead") => flavor.mariadb,
        Some("on_demand") => false,
        _ => TransactionMode::Auto.effective(catalog, flavor) == TransactionMode::Compensating,
    };
    is_wanted && catalog.shards.len() > 1
}

/// The direction in which foreign keys are followed.
#[derive(Clone, Copy)]
enum Towards {
    Parents,
    Children,
}

/// Returns the other tables that keys which satisfy `reaches` lead to, from `table` and from every table that
/// keys which also satisfy `continues` lead to.
fn relatives<'c>(
    catalog: &'c Catalog,
    table: &'c TableName,
    towards: Towards,
    reaches: fn(&ForeignKey) -> bool,
    continues: fn(&ForeignKey) -> bool,
) -> BTreeSet<&'c TableName> {
    let keys_of = |t: &'c Table| t.definition.foreign_keys.iter().map(|key| (&t.name, key));
    let keys = Vec::from_iter(catalog.tables.values().flat_map(|t| keys_of(t)));
    let mut found = BTreeSet::new();
    let mut visited = BTreeSet::from([table]);
    let mut due = vec![table];
    while let Some(current) = due.pop() {
        for (child, key) in keys.iter().filter(|(_, key)| reaches(key)) {
            let next = match towards {
                Towards::Parents if *child == current => &key.table,
                Towards::Children if key.table == *current => *child,
                _ => continue,
            };
            found.insert(next);
            if continues(key) && visited.insert(next) {
                due.push(next);
            }
        }
    }
    found.remove(table);
    found
}

/// Returns the other tables whose rows a delete from this table can delete or change.
pub fn cascade_children<'c>(catalog: &'c Catalog, table: &'c TableName) -> Vec<&'c TableName> {
    let acts = |key: &ForeignKey| key.on_delete != Action::Restrict;
    let deletes = |key: &ForeignKey| key.on_delete == Action::Cascade;
    Vec::from_iter(relatives(catalog, table, Towards::Children, acts, deletes))
}

/// Returns a table, and all tables whose undo logs a change of its definition may drop or outdate.
pub fn dependents(catalog: &Catalog, table: &TableName) -> BTreeSet<TableName> {
    let below = relatives(
        catalog,
        table,
        Towards::Children,
        |_| true,
        ForeignKey::changes_rows,
    );
    let parents = relatives(catalog, table, Towards::Parents, |_| true, |_| false);
    let above = |parent| {
        relatives(
            catalog,
            parent,
            Towards::Parents,
            ForeignKey::changes_rows,
            |_| true,
        )
    };
    let ancestors = Vec::from_iter(parents.iter().copied().flat_map(above));
    below
        .into_iter()
        .chain(parents)
        .chain(ancestors)
        .chain([table])
        .cloned()
        .collect()
}

fn family(catalog: &Catalog, table: &TableName) -> CascadeGraph {
    let mut family = CascadeGraph::of(table);
    for relative in dependents(catalog, table)
        .iter()
        .filter_map(|name| catalog.tables.get(name))
    {
        family
            .definitions
            .insert(relative.name.clone(), (*relative.definition).clone());
    }
    family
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
    let undo = UndoTable::of(&table.name, &table.definition, &metadata);
    if let Err(why) = undo.and_then(|undo| undo.walk_triggers(&family(catalog, &table.name))) {
        return Some(why.to_string());
    }
    table.definition.foreign_keys.iter().find_map(|key| {
        let deletes = |key: &ForeignKey| key.on_delete == Action::Cascade;
        let is_cycle = || {
            key.table == table.name
                || relatives(catalog, &table.name, Towards::Children, deletes, deletes)
                    .contains(&key.table)
        };
        let parent = catalog.tables.get(&key.table);
        let what = match key.on_update {
            _ if deletes(key) && is_cycle() => "ON DELETE CASCADE in a cycle",
            Action::SetNull | Action::SetDefault => "ON UPDATE SET NULL",
            Action::Cascade if !is_unique(&parent?.definition, &key.referred) => {
                "ON UPDATE CASCADE from a key that is not unique"
            }
            _ => return None,
        };
        Some(format!("its foreign key {} has {what}", key.name))
    })
}
