//! The index tables of global unique indexes: their definition and placement, and creating and dropping them.

pub mod alter;
mod obstacles;

pub use obstacles::{check_indexed_keys, check_key, check_trigger};

use crate::collation_weights::charset_of;
use crate::{key, read};
use catalog::definition::{Column, UniqueKey};
use catalog::global_index::{
    CONTENTION_COLUMN, GlobalIndex, INDEX_TABLE_PREFIX, OWNER_BYTES_MAX, OWNER_COLUMN, Uniqueness,
    entry_column,
};
use catalog::{
    Catalog, GroupId, JobId, KeyType, Placement, Sharding, Table, TableDefinition, TableId,
    TableName,
};
use errors::RuleObstacle;
use shard::{ServerConn, ShardError};
use sql::ident::{quote_name, quote_names};
use sql::literal::quote_string;
use std::hash::{DefaultHasher, Hash, Hasher};

/// A global index that has yet to be created.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewIndex {
    /// The index, in state `Building`.
    pub index: GlobalIndex,
    /// The catalog entry of the index table, with id 0.
    pub table: Table,
    /// The CREATE TABLE IF NOT EXISTS for each shard of the index table.
    pub create_sql: String,
}

impl NewIndex {
    /// Creates the index table on one shard, and replaces the planned definition with the server's, which may
    /// spell types differently.
    pub async fn create(&mut self, conn: &mut ServerConn) -> Result<(), ShardError> {
        // Otherwise a TIMESTAMP column would get ON UPDATE CURRENT_TIMESTAMP.
        conn.set_session("explicit_defaults_for_timestamp = 1")
            .await?;
        conn.run(&self.create_sql).await?;
        let found = read::table(conn, &self.table.name).await?;
        let found = found.ok_or_else(|| conn.broken("a new index table is missing"))?;
        self.table.definition = found.definition.into();
        Ok(())
    }
}

/// Plans a global index for each key of `table` that needs one and has none, or returns why the table cannot
/// have its indexes. `table` has its new placement and options.
pub fn plan_indexes(catalog: &Catalog, table: &Table) -> Result<Vec<NewIndex>, RuleObstacle> {
    plan(
        catalog,
        table,
        &format!("{INDEX_TABLE_PREFIX}e{}_", catalog.epoch),
    )
}

/// Like [`plan_indexes`], with names that every attempt of the job repeats.
pub fn plan_job_indexes(
    catalog: &Catalog,
    table: &Table,
    job: JobId,
) -> Result<Vec<NewIndex>, RuleObstacle> {
    plan(catalog, table, &job_prefix(job))
}

/// Lists the index tables that a job has created in a database of this server.
pub async fn tables_of_job(
    conn: &mut ServerConn,
    database: &str,
    job: JobId,
) -> Result<Vec<TableName>, ShardError> {
    let sql = format!(
        "SELECT TABLE_NAME FROM information_schema.TABLES WHERE TABLE_SCHEMA = {} \
         AND INSTR(TABLE_NAME, '{}') = 1",
        quote_string(database),
        job_prefix(job)
    );
    let rows = read::rows(conn, &sql).await?;
    Ok(rows
        .iter()
        .map(|row| TableName::new(database, row.text(0)))
        .collect())
}

/// Returns the name of another hidden table of a job, which [`tables_of_job`] lists too.
pub fn job_table(database: &str, job: JobId, purpose: &str) -> TableName {
    TableName::new(database, job_prefix(job) + purpose)
}

fn job_prefix(job: JobId) -> String {
    format!("{INDEX_TABLE_PREFIX}{}_", job.0)
}

fn plan(catalog: &Catalog, table: &Table, prefix: &str) -> Result<Vec<NewIndex>, RuleObstacle> {
    check_indexed_keys(catalog, table)?;
    let mut out: Vec<NewIndex> = Vec::new();
    for key in table.indexed_keys() {
        let is_planned = out.iter().any(|new| new.index.serves(key));
        if table.uniqueness(key) == Uniqueness::Unindexed && !is_planned {
            out.push(new_index(catalog, table, key, prefix)?);
        }
    }
    Ok(out)
}

fn new_index(
    catalog: &Catalog,
    table: &Table,
    key: &UniqueKey,
    prefix: &str,
) -> Result<NewIndex, RuleObstacle> {
    let definition = index_definition(&table.definition, key);
    // A table that an earlier attempt has left under this name has the same definition.
    let mut hash = DefaultHasher::new();
    let columns = key.part_names();
    (&table.name, &columns, &definition).hash(&mut hash);
    let name = TableName::new(
        &table.name.database,
        format!("{prefix}{:08x}", hash.finish() as u32),
    );
    Ok(NewIndex {
        index: GlobalIndex::building(&table.definition, key, name.table.clone()),
        create_sql: create_sql(&name, &definition, columns.len()),
        table: Table {
            id: TableId(0),
            placement: placement(catalog, &name, &definition, columns.len())?,
            name,
            definition: definition.into(),
            auto_increment: None,
            options: Default::default(),
        },
    })
}

fn index_definition(base: &TableDefinition, key: &UniqueKey) -> TableDefinition {
    let column = |name: &str, data_type: &str| Column {
        name: name.to_string(),
        data_type: data_type.to_string(),
        ..Column::default()
    };
    let sources = key.parts().filter_map(|part| part.as_entry(base));
    let entry = |(at, source): (usize, Column)| Column {
        collation: source.collation.clone(),
        ..column(&entry_column(at), &source.data_type)
    };
    let mut columns: Vec<Column> = sources.enumerate().map(entry).collect();
    let primary = UniqueKey {
        name: "PRIMARY".to_string(),
        columns: columns.iter().map(|c| c.name.clone()).collect(),
        partial: Vec::new(),
    };
    columns.push(column(
        OWNER_COLUMN,
        &format!("varbinary({OWNER_BYTES_MAX})"),
    ));
    columns.push(Column {
        default: Some("0".to_string()),
        ..column(CONTENTION_COLUMN, "bigint unsigned")
    });
    TableDefinition {
        columns,
        unique_keys: vec![primary],
        ..TableDefinition::default()
    }
}

fn create_sql(name: &TableName, definition: &TableDefinition, key_columns: usize) -> String {
    let text = |c: &Column| {
        let charset = charset_of(&c.collation);
        let collation = charset.map(|set| format!(" CHARACTER SET {set} COLLATE {}", c.collation));
        let default = c.default.as_ref().map(|value| format!(" DEFAULT {value}"));
        let collation = collation.unwrap_or_default();
        let default = default.unwrap_or_default();
        format!(
            "{} {}{collation} NOT NULL{default}",
            quote_name(&c.name),
            c.data_type
        )
    };
    format!(
        "CREATE TABLE IF NOT EXISTS {} ({}, PRIMARY KEY ({})) ENGINE=InnoDB ROW_FORMAT=DYNAMIC",
        name.quoted(),
        Vec::from_iter(definition.columns.iter().map(text)).join(", "),
        quote_names((0..key_columns).map(entry_column))
    )
}

/// Hashes the entries by the columns whose values can all be routed, which excludes dates: they may be zero.
fn placement(
    catalog: &Catalog,
    name: &TableName,
    definition: &TableDefinition,
    key_columns: usize,
) -> Result<Placement, RuleObstacle> {
    use KeyType::{Binary, Bytes, Integer, Text, Uuid};
    let invalid = |why: String| RuleObstacle::Rule { why };
    let each =
        (0..key_columns).filter_map(|at| key::sharding_key(definition, &[entry_column(at)]).ok());
    let routable = each.flatten().filter(|column| {
        matches!(
            column.kind,
            Integer { .. } | Text { .. } | Bytes { .. } | Binary { .. } | Uuid
        )
    });
    let key: Vec<_> = routable.take(key::KEY_COLUMNS_MAX).collect();
    if key.is_empty() {
        let shard = catalog.default_shard(Some(&name.database));
        return shard
            .map(Placement::Single)
            .ok_or_else(|| invalid("there is no shard".to_string()));
    }
    let function = catalog.default_hash();
    let sharding = Sharding::new(key, function, GroupId(0)).map_err(|e| invalid(e.to_string()))?;
    Ok(Placement::Sharded(Box::new(sharding)))
}
