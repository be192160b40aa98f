//! Creates and drops the triggers that check global row locks along foreign keys and cascades. Runs under the
//! lock of [`super::setup`].

use super::cascade_graph::CascadeGraph;
use super::foreign_key_locks::{ForeignKeyLink, ForeignKeyTrigger};
use super::key_overlap;
use super::name::{self, DEFINER};
use super::restrictions::NotUndoable;
use super::table::UndoTable;
use catalog::TableName;
use catalog::definition::TableDefinition;
use shard::{ServerConn, ShardError};
use sql::ident::{quote_qualified, quote_string};
use std::collections::{BTreeMap, BTreeSet};

/// Errors of REVOKE when there is nothing to revoke: no such account, privilege or table.
const NO_GRANT: [u16; 6] = [1133, 1141, 1146, 1147, 1269, 3162];

/// A predicate that is true if a related table may get triggers: the table is known, and no schema change is
/// pending.
pub type IsStable<'a> = &'a dyn Fn(&TableName) -> bool;

/// Returns the triggers needed for a table's foreign keys, for foreign keys that reference it, and for
/// cascades to its parents.
pub(super) async fn wanted(
    conn: &mut ServerConn,
    undo: &UndoTable,
    has_snapshot_isolation: bool,
) -> Result<Result<Vec<ForeignKeyTrigger>, NotUndoable>, ShardError> {
    let table = undo.table();
    let neighbours = neighbours(conn, table).await?;
    if let Some(why) = key_overlap::obstacle(table, &neighbours) {
        return Ok(Err(why));
    }
    let mut wanted = undo.link_triggers(&links(table, &neighbours), has_snapshot_isolation);
    if undo.has_delete_actions() {
        let mut family = CascadeGraph {
            table: table.clone(),
            definitions: neighbours.clone(),
            indexes: BTreeMap::new(),
        };
        for name in neighbours.keys() {
            let indexes = indexes(conn, name).await?;
            family.indexes.insert(name.clone(), indexes);
        }
        wanted.push(undo.cascade_trigger(&family));
    }
    let lineage = lineage(conn, table, neighbours).await?;
    let walks = undo.walk_triggers(&lineage, has_snapshot_isolation);
    Ok(walks.map(|walks| {
        wanted.extend(walks);
        wanted
    }))
}

/// Returns true if [`create`] would create and drop no trigger.
pub(super) async fn are_current(
    conn: &mut ServerConn,
    undo: &UndoTable,
    wanted: Vec<ForeignKeyTrigger>,
    is_stable: IsStable<'_>,
) -> Result<bool, ShardError> {
    let existing = triggers_serving(conn, undo.table()).await?;
    let wanted: Found = wanted.into_iter().map(|t| (t.on, t.name)).collect();
    let mut different = existing.symmetric_difference(&wanted);
    Ok(!different.any(|(on, _)| on == undo.table() || is_stable(on)))
}

/// Creates the missing triggers of `wanted` and drops the outdated ones. Then lets deletes cascade to the
/// table.
pub(super) async fn create(
    conn: &mut ServerConn,
    undo: &UndoTable,
    wanted: Vec<ForeignKeyTrigger>,
    is_stable: IsStable<'_>,
) -> Result<(), ShardError> {
    let may_change = |on: &TableName| on == undo.table() || is_stable(on);
    let mut existing = triggers_serving(conn, undo.table()).await?;
    for ForeignKeyTrigger { on, name, create } in wanted {
        if existing.remove(&(on.clone(), name.clone())) || !may_change(&on) {
            continue;
        }
        let table = quote_qualified(&on.database, &on.table);
        let grant = format!("GRANT SELECT, TRIGGER ON {table} TO {DEFINER}");
        conn.run_write(&grant).await?;
        // A trigger with this name may be on a table that previously had this table's name.
        existing.retain(|(_, other)| *other != name);
        drop_trigger(conn, &on, &name).await?;
        conn.run_write(&create).await?;
    }
    // Drop the old triggers last: others rely on them until the new ones exist.
    existing.retain(|(on, _)| may_change(on));
    drop_all(conn, existing).await?;
    if undo.accepts_cascades {
        let grant = format!("GRANT DELETE ON {} TO {DEFINER}", undo.base_table());
        conn.run_write(&grant).await?;
    }
    Ok(())
}

/// Stops the triggers of parent tables from deleting rows of `table`, which is about to lose its undo log.
pub(super) async fn refuse_cascades(
    conn: &mut ServerConn,
    table: &TableName,
) -> Result<(), ShardError> {
    let table = quote_qualified(&table.database, &table.table);
    revoke(conn, &[format!("REVOKE DELETE ON {table} FROM {DEFINER}")]).await
}

/// Drops the foreign key triggers that serve the undo of `table`, wherever they are.
pub(super) async fn drop_serving(
    conn: &mut ServerConn,
    table: &TableName,
) -> Result<(), ShardError> {
    let existing = triggers_serving(conn, table).await?;
    drop_all(conn, existing).await
}

/// Drops the foreign key triggers on `table`, which may serve the undo of other tables.
pub(super) async fn drop_from(conn: &mut ServerConn, table: &TableName) -> Result<(), ShardError> {
    let existing = find(conn, &name::link_triggers(None), &is_on(table)).await?;
    drop_all(conn, existing).await
}

/// Runs REVOKE statements for the triggers' definer, ignoring privileges that it does not have.
pub(super) async fn revoke(conn: &mut ServerConn, statements: &[String]) -> Result<(), ShardError> {
    for sql in statements {
        match conn.run_write(sql).await {
            Err(ShardError::Server { err, .. }) if NO_GRANT.contains(&err.code) => {}
            other => drop(other?),
        }
    }
    Ok(())
}

/// Revokes the definer's privileges on a table, unless a remaining trigger needs them.
pub(super) async fn revoke_on(conn: &mut ServerConn, table: &TableName) -> Result<(), ShardError> {
    let left = find(conn, &name::all_triggers(), &is_on(table)).await?;
    if left.is_empty() {
        revoke(conn, &name::revoke_on(table)).await
    } else {
        Ok(())
    }
}

type Definitions = BTreeMap<TableName, TableDefinition>;

/// Reads the definitions of a table, its parents and its children. Empty if it has neither.
async fn neighbours(conn: &mut ServerConn, table: &TableName) -> Result<Definitions, ShardError> {
    let all = schema::read::references(conn).await?.into_iter();
    let concerned = all.filter(|r| r.child == *table || r.parent == *table);
    let names: BTreeSet<TableName> = concerned.flat_map(|r| [r.child, r.parent]).collect();
    let mut definitions = BTreeMap::new();
    for name in names {
        if let Some(info) = schema::read::table(conn, &name).await? {
            definitions.insert(name, info.definition);
        }
    }
    Ok(definitions)
}

/// Returns the foreign keys of a table and those that reference it.
fn links(table: &TableName, definitions: &Definitions) -> Vec<ForeignKeyLink> {
    let mut links = Vec::new();
    for child in definitions {
        let keys = child.1.foreign_keys.iter();
        let keys = keys.filter(|key| child.0 == table || key.table == *table);
        links.extend(
            keys.filter_map(|key| ForeignKeyLink::of(child, key, definitions.get(&key.table)?)),
        );
    }
    links
}

async fn lineage(
    conn: &mut ServerConn,
    table: &TableName,
    mut known: Definitions,
) -> Result<CascadeGraph, ShardError> {
    let mut lineage = CascadeGraph {
        table: table.clone(),
        definitions: BTreeMap::new(),
        indexes: BTreeMap::new(),
    };
    let mut due = Vec::from_iter(known.contains_key(table).then(|| table.clone()));
    while let Some(name) = due.pop() {
        if lineage.definitions.contains_key(&name) {
            continue;
        }
        let definition = match known.remove(&name) {
            Some(definition) => definition,
            None => match schema::read::table(conn, &name).await? {
                Some(info) => info.definition,
                None => continue,
            },
        };
        let keys = definition.foreign_keys.iter();
        let keys = keys.filter(|key| name == *table || key.changes_rows());
        due.extend(keys.map(|key| key.table.clone()));
        lineage.definitions.insert(name, definition);
    }
    if lineage.has_cascades() {
        for name in lineage.definitions.keys() {
            let indexes = indexes(conn, name).await?;
            lineage.indexes.insert(name.clone(), indexes);
        }
    }
    Ok(lineage)
}

/// Returns the indexes that can look up whole values of a table, with their columns.
async fn indexes(
    conn: &mut ServerConn,
    table: &TableName,
) -> Result<BTreeMap<String, Vec<String>>, ShardError> {
    let sql = format!(
        "SELECT INDEX_NAME, IF(SUB_PART IS NULL, COLUMN_NAME, '') FROM information_schema.STATISTICS \
         WHERE TABLE_SCHEMA = {} AND TABLE_NAME = {} AND INDEX_TYPE = 'BTREE' AND IGNORED = 'NO' \
         ORDER BY INDEX_NAME, SEQ_IN_INDEX",
        quote_string(&table.database, false),
        quote_string(&table.table, false)
    );
    let result = conn.run(&sql).await?;
    let mut indexes: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for row in result.text_rows().map_err(|e| conn.broken(e))? {
        if let Ok([index, column]) = <[String; 2]>::try_from(row) {
            indexes.entry(index).or_default().push(column);
        }
    }
    Ok(indexes)
}

/// Triggers, as (table, trigger name).
type Found = BTreeSet<(TableName, String)>;

fn is_on(table: &TableName) -> String {
    format!(
        "EVENT_OBJECT_SCHEMA = {} AND EVENT_OBJECT_TABLE = {}",
        quote_string(&table.database, false),
        quote_string(&table.table, false)
    )
}

async fn triggers_serving(conn: &mut ServerConn, table: &TableName) -> Result<Found, ShardError> {
    find(conn, &name::link_triggers(Some(table)), "TRUE").await
}

async fn find(conn: &mut ServerConn, like: &str, condition: &str) -> Result<Found, ShardError> {
    let sql = format!(
        "SELECT EVENT_OBJECT_SCHEMA, EVENT_OBJECT_TABLE, TRIGGER_NAME FROM information_schema.TRIGGERS \
         WHERE TRIGGER_NAME LIKE '{like}' AND {condition}"
    );
    let result = conn.run(&sql).await?;
    let rows = result.text_rows().map_err(|e| conn.broken(e))?;
    let found = |row: Vec<String>| {
        let [database, table, name] = <[String; 3]>::try_from(row).ok()?;
        Some((TableName::new(database, table), name))
    };
    Ok(rows.into_iter().filter_map(found).collect())
}

async fn drop_all(conn: &mut ServerConn, triggers: Found) -> Result<(), ShardError> {
    for (on, name) in &triggers {
        drop_trigger(conn, on, name).await?;
        revoke_on(conn, on).await?;
    }
    Ok(())
}

async fn drop_trigger(conn: &mut ServerConn, on: &TableName, name: &str) -> Result<(), ShardError> {
    let name = quote_qualified(&on.database, name);
    let sql = format!("DROP TRIGGER IF EXISTS {name}");
    conn.run_write(&sql).await.map(drop)
}
