//! Reads what an undo log depends on: a table, and the tables that foreign keys relate it to.

use super::cascade_graph::CascadeGraph;
use super::table::{UndoMetadata, has_delete_trigger};
use super::{NotUndoable, UndoTable};
use catalog::TableName;
use catalog::definition::Action;
use schema::child_keys;
use shard::{ServerConn, ShardError};
use sql::Flavor;
use sql::literal::quote_string;
use sql::shown_table::ShownTable;
use std::collections::{BTreeMap, BTreeSet};

/// Reads a table's definition from the server and derives its undo table. Returns `None` if the table does
/// not exist.
pub(super) async fn read(
    conn: &mut ServerConn,
    table: &TableName,
) -> Result<Option<Result<UndoTable, NotUndoable>>, ShardError> {
    let Some(info) = schema::read::table(conn, table).await? else {
        return Ok(None);
    };
    let mut metadata = table_options(conn, table).await?;
    if info
        .definition
        .columns
        .iter()
        .any(|c| c.generated.is_some())
    {
        let sql = format!(
            "SELECT DISTINCT COLUMN_NAME FROM information_schema.STATISTICS WHERE {}",
            is_table(table)
        );
        metadata.indexed = conn.rows_of(&sql).await?.concat();
    }
    metadata.foreign_keys = child_keys::read_if_referenced(conn, table).await?;
    Ok(Some(UndoTable::of(table, &info.definition, &metadata)))
}

/// SQL condition for a table in information_schema.
pub(super) fn is_table(table: &TableName) -> String {
    format!(
        "TABLE_SCHEMA = {} AND TABLE_NAME = {}",
        quote_string(&table.database),
        quote_string(&table.table)
    )
}

/// Parses SHOW CREATE TABLE, because information_schema has no periods before MariaDB 11.4.
async fn table_options(
    conn: &mut ServerConn,
    table: &TableName,
) -> Result<UndoMetadata, ShardError> {
    let sql = format!(
        "SELECT COALESCE(ENGINE, TABLE_TYPE), TABLE_TYPE FROM information_schema.TABLES WHERE {}",
        is_table(table)
    );
    let [engine, kind] =
        <[String; 2]>::try_from(conn.rows_of(&sql).await?.concat()).unwrap_or_default();
    let mut metadata = UndoMetadata {
        engine,
        is_versioned: kind == "SYSTEM VERSIONED",
        ..UndoMetadata::default()
    };
    if kind == "BASE TABLE" {
        let result = conn
            .run(&format!("SHOW CREATE TABLE {}", table.quoted()))
            .await?;
        // Read bytes: defaults of binary columns are shown unescaped.
        let (_, rows) = result.rows().map_err(|e| conn.broken(e))?;
        let create = rows.iter().find_map(|row| row.get(1)?.as_deref());
        let create = String::from_utf8_lossy(create.unwrap_or_default());
        metadata.has_period = ShownTable::parse(&create, Flavor::default())
            .ok_or_else(|| conn.broken(format!("the definition of {table} could not be read")))?
            .has_period();
    } else if kind == "SEQUENCE" {
        metadata.engine = kind;
    }
    Ok(metadata)
}

/// Reads the tables that foreign keys relate to a table.
pub(super) async fn family(
    conn: &mut ServerConn,
    undo: &UndoTable,
) -> Result<CascadeGraph, ShardError> {
    let mut family = CascadeGraph::of(&undo.table);
    family
        .definitions
        .insert(undo.table.clone(), undo.definition.clone());
    let mut ancestors = Vec::from_iter(
        undo.definition
            .foreign_keys
            .iter()
            .map(|key| key.table.clone()),
    );
    while let Some(name) = ancestors.pop() {
        if add(conn, &mut family, &name).await? {
            let keys = family.definitions[&name].foreign_keys.iter();
            ancestors.extend(
                keys.filter(|key| key.changes_rows())
                    .map(|key| key.table.clone()),
            );
        }
    }
    for moved in &undo.update_cascades.moved {
        add(conn, &mut family, &moved.child).await?;
    }
    add_descendants(conn, &mut family, undo).await?;
    if family.has_cascades() || undo.has_delete_actions() {
        for name in family.definitions.keys() {
            family
                .indexes
                .insert(name.clone(), indexes(conn, name).await?);
        }
    }
    Ok(family)
}

/// Returns false if the table is already in the family, or does not exist.
async fn add(
    conn: &mut ServerConn,
    family: &mut CascadeGraph,
    name: &TableName,
) -> Result<bool, ShardError> {
    if !family.definitions.contains_key(name)
        && let Some(info) = schema::read::table(conn, name).await?
    {
        family.definitions.insert(name.clone(), info.definition);
        return Ok(true);
    }
    Ok(false)
}

/// Adds the children, and the tables whose rows [`super::cascade_delete`] logs, with their children.
async fn add_descendants(
    conn: &mut ServerConn,
    family: &mut CascadeGraph,
    undo: &UndoTable,
) -> Result<(), ShardError> {
    let mut due = undo.children.clone();
    let mut expanded = BTreeSet::from([undo.table.clone()]);
    while let Some(child_keys::ChildKey { child, key }) = due.pop() {
        add(conn, family, &child).await?;
        let is_logged = match key.on_delete {
            Action::Restrict => false,
            Action::Cascade if key.table == undo.table => family
                .definitions
                .get(&child)
                .is_some_and(has_delete_trigger),
            _ => true,
        };
        if is_logged && let Some(Ok(logged)) = read(conn, &child).await? {
            if key.on_delete == Action::Cascade && expanded.insert(child.clone()) {
                due.extend(logged.children.clone());
            }
            family.logged.insert(child, logged);
        }
    }
    Ok(())
}

/// Returns the indexes that can look up whole values of a table, with their columns.
async fn indexes(
    conn: &mut ServerConn,
    table: &TableName,
) -> Result<BTreeMap<String, Vec<String>>, ShardError> {
    let sql = format!(
        "SELECT INDEX_NAME, IF(SUB_PART IS NULL, COLUMN_NAME, '') FROM information_schema.STATISTICS \
         WHERE {} AND INDEX_TYPE = 'BTREE' AND IGNORED = 'NO' ORDER BY INDEX_NAME, SEQ_IN_INDEX",
        is_table(table)
    );
    let mut indexes: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for row in conn.rows_of(&sql).await? {
        if let Ok([index, column]) = <[String; 2]>::try_from(row) {
            indexes.entry(index).or_default().push(column);
        }
    }
    Ok(indexes)
}
