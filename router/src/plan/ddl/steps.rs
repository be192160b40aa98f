//! What a change of structure sends to shards: one job for each step, one after the other.

use super::text::SchemaObject;
use catalog::{Catalog, Placement, ShardId, Table, TableName};
use sql::ident::quote_name;
use sql::shard_by::{Rule, ShardBy};

/// One job: its objects are locked against others, its statement goes to each of its shards in turn.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JobStep {
    /// Tables, or a database with an empty table name.
    pub objects: Vec<TableName>,
    /// Where the statement goes.
    pub shards: Vec<ShardId>,
    /// The statement.
    pub sql: String,
}

/// Every shard that has the table's definition.
pub fn shards_of(catalog: &Catalog, table: &Table) -> Vec<ShardId> {
    match &table.placement {
        Placement::Single(s) | Placement::View(s) => vec![*s],
        // A sharded table is defined everywhere, so that partitions can move.
        Placement::Reference | Placement::Sharded(_) => catalog.shard_ids(),
    }
}

/// The shard of a single table that refers to one of these. It alone may refuse a change for that foreign
/// key, so it must be asked before another does it.
pub fn shard_of_referring(catalog: &Catalog, tables: &[TableName]) -> Option<ShardId> {
    catalog.tables.values().find_map(|t| {
        let mut keys = t.definition.foreign_keys.iter();
        match t.placement {
            Placement::Single(shard) if keys.any(|k| tables.contains(&k.table)) => Some(shard),
            _ => None,
        }
    })
}

/// Shards that get a new table by a rule, or by none.
pub(crate) fn shards_by(catalog: &Catalog, rule: Option<&Rule>, home: ShardId) -> Vec<ShardId> {
    match rule.map(|r| &r.by) {
        None | Some(ShardBy::Single { shard: None }) => vec![home],
        Some(ShardBy::Single { shard: Some(name) }) => {
            vec![catalog.shard_named(name).map_or(home, |s| s.id)]
        }
        Some(_) => catalog.shard_ids(),
    }
}

/// DROP TABLE of one table.
pub fn drop_table(catalog: &Catalog, table: &Table) -> JobStep {
    JobStep {
        objects: vec![table.name.clone()],
        shards: shards_of(catalog, table),
        sql: SchemaObject::Table.drop_if_exists(&table.name.quoted()),
    }
}

/// DROP VIEW of one view.
pub fn drop_view(view: &TableName, shards: Vec<ShardId>) -> JobStep {
    JobStep {
        objects: vec![view.clone()],
        shards,
        sql: SchemaObject::View.drop_if_exists(&view.quoted()),
    }
}

/// TRUNCATE TABLE.
pub fn truncate(catalog: &Catalog, table: &Table) -> JobStep {
    JobStep {
        objects: vec![table.name.clone()],
        shards: shards_of(catalog, table),
        sql: format!("TRUNCATE TABLE {}", table.name.quoted()),
    }
}

/// DROP DATABASE.
pub fn drop_database(catalog: &Catalog, name: &str) -> JobStep {
    of_database(
        catalog,
        name,
        SchemaObject::Database.drop_if_exists(&quote_name(name)),
    )
}

/// A statement about a database.
pub fn of_database(catalog: &Catalog, name: &str, sql: String) -> JobStep {
    JobStep {
        objects: vec![TableName::new(name, "")],
        shards: catalog.shard_ids(),
        sql,
    }
}
