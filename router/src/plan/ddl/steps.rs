//! The steps of a DDL statement. Each step runs as one job, and the jobs run in sequence.

use super::text::SchemaObject;
use catalog::{Capability, Catalog, Placement, ShardId, Table, TableName};
use sql::ident::quote_name;
use sql::shard_by::{Rule, ShardBy};

/// One DDL job: locks its objects against other jobs, then runs its statement on each shard in sequence.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JobStep {
    /// The tables to lock; an empty table name means the database.
    pub objects: Vec<TableName>,
    /// The shards that run the statement.
    pub shards: Vec<ShardId>,
    /// The SQL text.
    pub sql: String,
}

/// Every shard that has the table's definition.
pub fn shards_of(catalog: &Catalog, table: &Table) -> Vec<ShardId> {
    let mut shards = catalog.shards_defining(&table.placement);
    shards.retain(|shard| !table.is_view() || catalog.shard_has(*shard, Capability::StoredObjects));
    shards
}

/// The shard of an unsharded table with a foreign key to one of `tables`. Only that shard can reject a change
/// because of the foreign key, so it must run the change first.
pub fn referencing_table_shard(catalog: &Catalog, tables: &[TableName]) -> Option<ShardId> {
    catalog.tables.values().find_map(|t| {
        let mut keys = t.definition.foreign_keys.iter();
        match t.placement {
            Placement::Single(shard) if keys.any(|k| tables.contains(&k.table)) => {
                Some(catalog.describing_shard(shard))
            }
            _ => None,
        }
    })
}

/// The shards on which a new table is created under `rule`.
pub fn shards_by(catalog: &Catalog, rule: Option<&Rule>, name: &TableName) -> Option<Vec<ShardId>> {
    let named = |by: &ShardBy| {
        Vec::from_iter(
            by.shard_names()
                .filter_map(|name| Some(catalog.shard_named(name)?.id)),
        )
    };
    let default_shard = catalog.unsharded_tables_shard(Some(&name.database))?;
    let Some(rule) = rule else {
        return Some(catalog.with_dialect_shard(&[default_shard]));
    };
    let model = rule.with.as_ref().and_then(|with| {
        catalog.table(
            with.database.as_deref().unwrap_or(&name.database),
            &with.name,
        )
    });
    Some(match (&rule.by, model) {
        (ShardBy::Single { .. }, _) => {
            catalog.with_dialect_shard(&[named(&rule.by).pop().unwrap_or(default_shard)])
        }
        (ShardBy::Reference, _) => catalog.shards_defining(&Placement::Reference),
        (_, Some(model)) if model.sharding().is_some() => catalog.shards_defining(&model.placement),
        (by, _) => catalog.native_shards_and(&named(by)),
    })
}

/// The step that drops one table.
pub fn drop_table(catalog: &Catalog, table: &Table) -> JobStep {
    JobStep {
        objects: vec![table.name.clone()],
        shards: shards_of(catalog, table),
        sql: SchemaObject::Table.drop_if_exists(&table.name.quoted()),
    }
}

/// The step that drops one view.
pub fn drop_view(view: &TableName, shards: Vec<ShardId>) -> JobStep {
    JobStep {
        objects: vec![view.clone()],
        shards,
        sql: SchemaObject::View.drop_if_exists(&view.quoted()),
    }
}

/// The step for TRUNCATE TABLE.
pub fn truncate(catalog: &Catalog, table: &Table) -> JobStep {
    JobStep {
        objects: vec![table.name.clone()],
        shards: shards_of(catalog, table),
        sql: format!("TRUNCATE TABLE {}", table.name.quoted()),
    }
}

/// The step for DROP DATABASE.
pub fn drop_database(catalog: &Catalog, name: &str) -> JobStep {
    of_database(
        catalog,
        name,
        SchemaObject::Database.drop_if_exists(&quote_name(name)),
    )
}

/// A step that runs a database-level statement on all shards.
pub fn of_database(catalog: &Catalog, name: &str, sql: String) -> JobStep {
    JobStep {
        objects: vec![TableName::new(name, "")],
        shards: catalog.shard_ids(),
        sql,
    }
}
