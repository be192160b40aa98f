//! Applies the declarations for foreign keys to a job that changes sharding rules.

use catalog::definition::ForeignKey;
use catalog::foreign_key_rule::{ForeignKeyChanges, KeyConversion};
use catalog::reshard::TableMove;
use catalog::{Catalog, Table, TableName};
use schema::foreign_key::{KeyDecision, RowCheck, decide, missing_parent_key};

/// Records in `moves` the keys that become colocated or not enforced, and adds the tables at their other
/// ends. Keys that no declaration allows are left for the preflight checks to report.
pub(super) fn convert(catalog: &Catalog, moves: &mut Vec<TableMove>) -> Result<(), String> {
    let later = catalog.after_moves(moves).map_err(|e| e.to_string())?;
    let moving = moves.iter().filter(|moved| moved.before != moved.after);
    let moving = Vec::from_iter(moving.map(|moved| moved.name.clone()));
    for (child, key) in later
        .unenforced_keys()
        .filter(|(child, _)| moving.contains(&child.name))
    {
        let parent = later.tables.get(&key.table);
        let is_with_parent = parent.is_some_and(|parent| parent.placement == child.placement);
        if is_with_parent && later.external_server_of(&child.placement).is_some() {
            changes_of(catalog, moves, &child.name)?
                .restored
                .push(key.clone());
        }
    }
    // Tables that foreign keys connect leave an external server together.
    let is_served = |table: &Table| later.external_server_of(&table.placement).is_none();
    for child in later.tables.values().filter(|t| is_served(t)) {
        for key in &child.definition.foreign_keys {
            let Some(parent) = later.tables.get(&key.table).filter(|t| is_served(t)) else {
                continue;
            };
            let [child_moves, parent_moves] = [child, parent].map(|t| moving.contains(&t.name));
            let after = match decide(&later, child, key, RowCheck::AllRows) {
                Ok(KeyDecision::NotEnforced) if child_moves || parent_moves => None,
                Ok(KeyDecision::Colocate(widened)) if child_moves && parent_moves => Some(widened),
                Ok(KeyDecision::Colocate(_)) if child_moves || parent_moves => {
                    return Err(moves_alone(&child.name, key));
                }
                _ => continue,
            };
            let missing = after
                .as_ref()
                .and_then(|key| missing_parent_key(parent, key));
            let of_parent = &mut changes_of(catalog, moves, &parent.name)?.parent_keys;
            let missing = missing.filter(|key| !of_parent.contains(key));
            of_parent.extend(missing);
            let before = key.clone();
            let of_child = changes_of(catalog, moves, &child.name)?;
            of_child.converted.push(KeyConversion { before, after });
        }
    }
    Ok(())
}

fn moves_alone(child: &TableName, key: &ForeignKey) -> String {
    format!(
        "the foreign key {} of {child} can become colocated only if {} moves in the same job: drop the key, \
         and add it again after the job",
        key.name, key.table
    )
}

/// Returns the changes of a table, which joins the job without moving if it is not part of it.
fn changes_of<'m>(
    catalog: &Catalog,
    moves: &'m mut Vec<TableMove>,
    name: &TableName,
) -> Result<&'m mut ForeignKeyChanges, String> {
    if !moves.iter().any(|moved| moved.name == *name) {
        moves.extend(catalog.tables.get(name).map(|t| TableMove::in_place(t)));
    }
    let moved = moves.iter_mut().find(|moved| moved.name == *name);
    let changes = moved.map(|moved| &mut moved.foreign_keys);
    changes.ok_or_else(|| format!("there is no table {name}"))
}
