//! Makes and drops the triggers for foreign keys ([`super::links`], [`super::walk`]) on a shard, under the
//! lock of [`super::setup`].

use super::lineage::Lineage;
use super::links::{Link, LinkTrigger};
use super::name::{self, DEFINER};
use super::obstacle::NotUndoable;
use super::overlap;
use super::table::UndoTable;
use catalog::TableName;
use catalog::definition::TableDefinition;
use shard::{ServerConn, ShardError};
use sql::ident::{quote_qualified, quote_string};
use std::collections::{BTreeMap, BTreeSet};

/// What REVOKE says where there is nothing to take away: no such account, privilege, table.
const NO_GRANT: [u16; 6] = [1133, 1141, 1146, 1147, 1269, 3162];

/// True for a table that may get triggers because of another: it is known, and not about to change.
pub type IsAtRest<'a> = &'a dyn Fn(&TableName) -> bool;

/// The triggers for a table's foreign keys, for those that refer to it, and for cascades to its parents.
pub(super) async fn wanted(
    conn: &mut ServerConn,
    undo: &UndoTable,
    has_snapshot_isolation: bool,
) -> Result<Result<Vec<LinkTrigger>, NotUndoable>, ShardError> {
    let table = undo.table();
    let neighbours = neighbours(conn, table).await?;
    if let Some(why) = overlap::obstacle(table, &neighbours) {
        return Ok(Err(why));
    }
    let mut wanted = undo.link_triggers(&links(table, &neighbours), has_snapshot_isolation);
    let lineage = lineage(conn, table, neighbours).await?;
    let walks = undo.walk_triggers(&lineage, has_snapshot_isolation);
    Ok(walks.map(|walks| {
        wanted.extend(walks);
        wanted
    }))
}

/// Brings them up to date.
pub(super) async fn make(
    conn: &mut ServerConn,
    undo: &UndoTable,
    wanted: Vec<LinkTrigger>,
    is_at_rest: IsAtRest<'_>,
) -> Result<(), ShardError> {
    let may_change = |on: &TableName| on == undo.table() || is_at_rest(on);
    let mut there = because_of(conn, undo.table()).await?;
    for LinkTrigger { on, name, create } in wanted {
        if there.remove(&(on.clone(), name.clone())) || !may_change(&on) {
            continue;
        }
        let table = quote_qualified(&on.database, &on.table);
        let grant = format!("GRANT SELECT, TRIGGER ON {table} TO {DEFINER}");
        conn.run_write(&grant).await?;
        // One of the name may belong to a table that had this one's name before.
        there.retain(|(_, other)| *other != name);
        drop_trigger(conn, &on, &name).await?;
        conn.run_write(&create).await?;
    }
    // Last: others rely on these until the new ones are there.
    there.retain(|(on, _)| may_change(on));
    drop_all(conn, there).await
}

/// Drops the triggers that are there for the undo of a table.
pub(super) async fn drop_because_of(
    conn: &mut ServerConn,
    table: &TableName,
) -> Result<(), ShardError> {
    let there = because_of(conn, table).await?;
    drop_all(conn, there).await
}

/// Drops the triggers that a table has for the undo of others.
pub(super) async fn drop_from(conn: &mut ServerConn, table: &TableName) -> Result<(), ShardError> {
    let there = find(conn, &name::link_triggers(None), &is_on(table)).await?;
    drop_all(conn, there).await
}

/// Takes rights away from the triggers' account, as far as it has them.
pub(super) async fn revoke(conn: &mut ServerConn, statements: &[String]) -> Result<(), ShardError> {
    for sql in statements {
        match conn.run_write(sql).await {
            Err(ShardError::Server { err, .. }) if NO_GRANT.contains(&err.code) => {}
            other => drop(other?),
        }
    }
    Ok(())
}

/// Takes away its rights on a table, unless that still has a trigger which needs them.
pub(super) async fn revoke_on(conn: &mut ServerConn, table: &TableName) -> Result<(), ShardError> {
    let left = find(conn, &name::all_triggers(), &is_on(table)).await?;
    match left.is_empty() {
        true => revoke(conn, &name::revoke_on(table)).await,
        false => Ok(()),
    }
}

type Definitions = BTreeMap<TableName, TableDefinition>;

/// A table with its parents and children; none if it has neither.
async fn neighbours(conn: &mut ServerConn, table: &TableName) -> Result<Definitions, ShardError> {
    let all = schema::read::references(conn).await?.into_iter();
    let concerned = all.filter(|r| r.of == *table || r.to == *table);
    let names: BTreeSet<TableName> = concerned.flat_map(|r| [r.of, r.to]).collect();
    let mut definitions = BTreeMap::new();
    for name in names {
        if let Some(info) = schema::read::table(conn, &name).await? {
            definitions.insert(name, info.definition);
        }
    }
    Ok(definitions)
}

/// The foreign keys of a table, and those that refer to it.
fn links(table: &TableName, definitions: &Definitions) -> Vec<Link> {
    let mut links = Vec::new();
    for child in definitions {
        let keys = child.1.foreign_keys.iter();
        let keys = keys.filter(|key| child.0 == table || key.table == *table);
        links.extend(keys.filter_map(|key| Link::of(child, key, definitions.get(&key.table)?)));
    }
    links
}

async fn lineage(
    conn: &mut ServerConn,
    table: &TableName,
    mut known: Definitions,
) -> Result<Lineage, ShardError> {
    let mut lineage = Lineage {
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

/// The indexes by which whole values of a table can be looked up, with their columns.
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
    let answer = conn.run(&sql).await?;
    let mut indexes: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for row in answer.text_rows().map_err(|e| conn.broken(e))? {
        if let Ok([index, column]) = <[String; 2]>::try_from(row) {
            indexes.entry(index).or_default().push(column);
        }
    }
    Ok(indexes)
}

/// Triggers, each with its table.
type Found = BTreeSet<(TableName, String)>;

fn is_on(table: &TableName) -> String {
    format!(
        "EVENT_OBJECT_SCHEMA = {} AND EVENT_OBJECT_TABLE = {}",
        quote_string(&table.database, false),
        quote_string(&table.table, false)
    )
}

async fn because_of(conn: &mut ServerConn, table: &TableName) -> Result<Found, ShardError> {
    find(conn, &name::link_triggers(Some(table)), "TRUE").await
}

async fn find(conn: &mut ServerConn, like: &str, condition: &str) -> Result<Found, ShardError> {
    let sql = format!(
        "SELECT EVENT_OBJECT_SCHEMA, EVENT_OBJECT_TABLE, TRIGGER_NAME FROM information_schema.TRIGGERS \
         WHERE TRIGGER_NAME LIKE '{like}' AND {condition}"
    );
    let answer = conn.run(&sql).await?;
    let rows = answer.text_rows().map_err(|e| conn.broken(e))?;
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
