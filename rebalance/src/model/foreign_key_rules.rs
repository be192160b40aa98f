//! Validates the foreign keys among a job's tables, and records the cascades that catch-up must track.

use crate::model::cascade::Cascade;
use crate::model::moving_table::MovingTable;
use crate::model::primary_key::PrimaryKey;
use catalog::definition::{Action, ForeignKey};
use catalog::reshard::TableMove;
use catalog::{Catalog, CutoverSide, Placement, SameName, ShardId, TableName};
use std::mem::discriminant;

/// A table that stays in place on a shard, but has other foreign keys after the cutover.
#[derive(Debug, Clone)]
pub(crate) struct StayingChild {
    pub shard: ShardId,
    pub name: TableName,
    /// The keys before the cutover.
    pub serving: Vec<ForeignKey>,
    /// The keys after the cutover.
    pub target: Vec<ForeignKey>,
}

/// Lists the tables whose foreign keys change on shards where they are not renamed.
pub(crate) fn staying_children(
    catalog: &Catalog,
    moves: &[TableMove],
    moving: &[MovingTable],
    is_rollback: bool,
) -> Vec<StayingChild> {
    let mut out = Vec::new();
    for moved in moves
        .iter()
        .filter(|m| !m.foreign_keys.converted.is_empty())
    {
        let Some(table) = catalog.tables.get(&moved.name) else {
            continue;
        };
        let serving = &table.definition.foreign_keys;
        let mut shards = catalog.shards_defining(&table.placement);
        shards.retain(|s| {
            !moving
                .iter()
                .any(|t| t.id == table.id && t.holders.contains(s))
        });
        out.extend(shards.into_iter().map(|shard| {
            StayingChild {
                shard,
                name: moved.name.clone(),
                serving: serving.clone(),
                target: moved
                    .foreign_keys
                    .enforced(serving, CutoverSide::target(is_rollback)),
            }
        }));
    }
    out
}

/// Records each cascading foreign key at its parent table. Fails with all cascades that catch-up could not
/// track.
pub(crate) fn register_cascades(
    catalog: &Catalog,
    tables: &mut [MovingTable],
) -> Result<(), String> {
    let mut refusals = Vec::new();
    for n in 0..tables.len() {
        let keys = tables[n].foreign_keys.clone();
        for key in keys.iter().filter(|k| k.changes_rows()) {
            match cascade(catalog, tables, n, key) {
                Ok((parent, cascade)) => tables[parent].cascades.push(cascade),
                Err(why) => refusals.push(format!(
                    "the foreign key {} of {} has a referential action that changes rows, {why}: make it \
                     RESTRICT, or drop it first",
                    key.name, tables[n].name
                )),
            }
        }
    }
    if refusals.is_empty() {
        Ok(())
    } else {
        Err(refusals.join("; "))
    }
}

/// Returns the cascade of a key of the table at `child` with the position of its parent, or why it cannot be
/// tracked.
fn cascade(
    catalog: &Catalog,
    tables: &[MovingTable],
    child: usize,
    key: &ForeignKey,
) -> Result<(usize, Cascade), String> {
    let actions = [key.on_delete, key.on_update];
    if actions.contains(&Action::SetDefault) {
        return Err("and SET DEFAULT cannot be tracked".to_string());
    }
    let parent = tables
        .iter()
        .position(|t| t.name == key.table && !t.keeps_source);
    let parent = parent.filter(|p| move_together(catalog, &tables[*p], &tables[child]));
    let Some((parent, its)) = parent.zip(catalog.tables.get(&key.table)) else {
        return Err(format!("and {} does not move in the same way", key.table));
    };
    if let Some(next) = chained_cascade(tables, &tables[child].name, key) {
        return Err(format!("and the change cascades further through {next}"));
    }
    let cascade = Cascade {
        table: child,
        references: PrimaryKey::of_references(&its.definition, key)?,
        sets_null: actions.contains(&Action::SetNull),
    };
    Ok((parent, cascade))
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
