//! Validates the foreign keys among a job's tables, and records the cascades that catch-up must track.

use crate::model::cascade::Cascade;
use crate::model::moving_table::MovingTable;
use crate::model::primary_key::PrimaryKey;
use catalog::definition::{Action, ForeignKey};
use catalog::{Catalog, Placement, SameName, TableName};
use std::mem::discriminant;

/// Records each cascading foreign key at its parent table. Fails if catch-up could not track a cascade.
pub(crate) fn register_cascades(
    catalog: &Catalog,
    tables: &mut [MovingTable],
) -> Result<(), String> {
    for n in 0..tables.len() {
        let keys = tables[n].foreign_keys.clone();
        for key in keys.iter().filter(|k| k.changes_rows()) {
            let refused = |why: String| {
                let (name, key) = (&tables[n].name, &key.name);
                format!(
                    "the foreign key {key} of {name} has a referential action that changes rows, {why}: \
                     make it RESTRICT, or drop it first"
                )
            };
            let actions = [key.on_delete, key.on_update];
            if actions.contains(&Action::SetDefault) {
                return Err(refused("and SET DEFAULT cannot be tracked".to_string()));
            }
            let parent = tables
                .iter()
                .position(|t| t.name == key.table && !t.keeps_source);
            let parent = parent.filter(|p| move_together(catalog, &tables[*p], &tables[n]));
            let Some(parent) = parent else {
                let why = format!("and {} does not move in the same way", key.table);
                return Err(refused(why));
            };
            if let Some(next) = chained_cascade(tables, &tables[n].name, key) {
                return Err(refused(format!(
                    "and the change cascades further through {next}"
                )));
            }
            let its = catalog.tables.get(&key.table);
            let its = its.ok_or_else(|| format!("there is no table {}", key.table))?;
            let references = PrimaryKey::of_references(&its.definition, key).map_err(refused)?;
            tables[parent].cascades.push(Cascade {
                table: n,
                references,
                sets_null: actions.contains(&Action::SetNull),
            });
        }
    }
    Ok(())
}

/// True if parent and child rows are read from the same shard, both before cutover and in the rollback
/// window.
fn move_together(catalog: &Catalog, a: &MovingTable, b: &MovingTable) -> bool {
    let now = |t: &MovingTable| Some(discriminant(&catalog.tables.get(&t.name)?.placement));
    now(a) == now(b) && discriminant(&a.to) == discriminant(&b.to)
}

/// Returns the name of a foreign key that propagates the action of `key` from table `name` to further rows.
fn chained_cascade(tables: &[MovingTable], name: &TableName, key: &ForeignKey) -> Option<String> {
    let changes = |next: &ForeignKey| {
        let mut columns = next.referred.iter();
        let is_referred = columns.any(|r| key.columns.iter().any(|c| c.is_name(r)));
        let deletes = key.on_delete == Action::Cascade && next.on_delete != Action::Restrict;
        let sets = key.on_update != Action::Restrict || key.on_delete == Action::SetNull;
        deletes || sets && next.on_update != Action::Restrict && is_referred
    };
    let all = tables.iter().flat_map(|t| &t.foreign_keys);
    let mut next = all.filter(|k| k.table == *name && k.changes_rows());
    next.find(|k| changes(k)).map(|k| k.name.clone())
}

/// Checks that each child table is renamed on every shard where its parent is: a foreign key left behind
/// would keep referencing the renamed-away table.
pub(crate) fn check_foreign_keys(catalog: &Catalog, tables: &[MovingTable]) -> Result<(), String> {
    for child in tables.iter().filter(|t| !t.keeps_source) {
        let now = catalog.tables.get(&child.name).map(|t| &t.placement);
        // An unsharded child exists on no other shard.
        if matches!(now, Some(Placement::Single(_))) {
            continue;
        }
        for key in &child.foreign_keys {
            let parent = tables
                .iter()
                .find(|t| t.name == key.table && !t.keeps_source);
            let holders = parent.map_or(&[][..], |p| &p.holders);
            if !holders.iter().all(|s| child.holders.contains(s)) {
                return Err(format!(
                    "{} refers to {} but does not move on every shard where that table moves: drop the \
                     foreign key {} first",
                    child.name, key.table, key.name
                ));
            }
        }
    }
    Ok(())
}
