//! Builds the ordinary indexes of a large table after its rows are loaded.
//!
//! Rows arrive in the order of the primary key, and so in random order for every other index. Once those no
//! longer fit into the buffer pool, sorting them afterwards is much faster.

use super::journal::{self, EntryKind};
use super::target::value;
use crate::error::{BackupError, failed};
use crate::manifest::LargeTable;
use instance::InstanceConn;
use mysql_async::Row;
use mysql_async::prelude::Queryable;
use schema::show_create::{table_body, without_auto_increment_counter};
use sql::Flavor;
use sql::ident::quote_name;
use sql::shown_table::{ShownTable, TableItemKind};
use std::collections::{BTreeMap, HashSet};

/// Indexes are deferred if their table is larger than the buffer pool divided by this.
const BUFFER_POOL_DIVISOR: u64 = 8;
/// Foreign keys need their indexes, on both sides.
const REFERENCING_AND_REFERENCED: &str = "\
    SELECT CONSTRAINT_SCHEMA, TABLE_NAME FROM information_schema.REFERENTIAL_CONSTRAINTS UNION ALL \
    SELECT UNIQUE_CONSTRAINT_SCHEMA, REFERENCED_TABLE_NAME FROM information_schema.REFERENTIAL_CONSTRAINTS";

/// The clauses of ALTER TABLE for a table's ordinary indexes.
struct IndexClauses {
    drop: String,
    add: String,
}

impl IndexClauses {
    /// Returns `None` if the definition has no such index.
    fn of(definition: &str) -> Option<Self> {
        let shown = ShownTable::parse(definition, Flavor::default())?;
        let items = shown.items.iter();
        let indexes = items.filter(|item| item.kind == TableItemKind::Key);
        let drop = indexes
            .clone()
            .map(|index| format!("DROP INDEX {}", quote_name(&index.name)));
        let add = indexes.map(|index| format!("ADD {}", &definition[index.bytes.clone()]));
        let clauses = Self {
            drop: Vec::from_iter(drop).join(", "),
            add: Vec::from_iter(add).join(", "),
        };
        (!clauses.drop.is_empty()).then_some(clauses)
    }
}

/// Returns a table's columns, keys and options.
async fn definition(conn: &mut InstanceConn, table: &str) -> Result<String, BackupError> {
    let row: Option<Row> = conn
        .conn
        .query_first(format!("SHOW CREATE TABLE {table}"))
        .await?;
    let create: Option<Vec<u8>> = row.and_then(|row| row.get_opt(1)?.ok());
    let create = create.unwrap_or_default();
    let create = without_auto_increment_counter(&String::from_utf8_lossy(&create));
    Ok(table_body(&create).to_string())
}

/// Drops the indexes that are worth deferring from the empty tables, and records them in the journal.
pub(super) async fn defer(
    conn: &mut InstanceConn,
    tables: &[LargeTable],
) -> Result<(), BackupError> {
    let pool_bytes: Option<u64> = value(conn, "SELECT @@global.innodb_buffer_pool_size").await?;
    let bytes_min = pool_bytes.unwrap_or_default() / BUFFER_POOL_DIVISOR;
    let related: Vec<(String, String)> = conn.conn.query(REFERENCING_AND_REFERENCED).await?;
    let related = related
        .iter()
        .map(|(database, table)| sql::ident::quote_qualified(database, table));
    let related = HashSet::<String>::from_iter(related);
    let mut deferred = BTreeMap::new();
    for table in tables.iter().filter(|table| table.bytes > bytes_min) {
        let name = table.name.quoted();
        let complete = definition(conn, &name).await?;
        if let Some(clauses) = IndexClauses::of(&complete)
            && !related.contains(&name)
            && ends_identical(conn, &name, &clauses).await?
        {
            conn.run(&format!("ALTER TABLE {name} {}", clauses.drop))
                .await?;
            deferred.insert(name, complete);
        }
    }
    Ok(journal::write(conn, EntryKind::DeferredIndexes, &deferred).await?)
}

/// Tries the clauses on an empty copy of the table. The server may refuse them, or reorder the indexes.
async fn ends_identical(
    conn: &mut InstanceConn,
    table: &str,
    clauses: &IndexClauses,
) -> Result<bool, BackupError> {
    let copy = format!("{}.validation", journal::DATABASE);
    conn.run(&format!("DROP TABLE IF EXISTS {copy}")).await?;
    let validation = async {
        conn.run(&format!("CREATE TABLE {copy} LIKE {table}"))
            .await?;
        let before = definition(conn, &copy).await?;
        conn.run(&format!("ALTER TABLE {copy} {}", clauses.drop))
            .await?;
        conn.run(&format!("ALTER TABLE {copy} {}", clauses.add))
            .await?;
        Ok::<_, BackupError>(definition(conn, &copy).await? == before)
    };
    // A lost connection fails the next statement too.
    let is_identical = validation.await.unwrap_or(false);
    conn.run(&format!("DROP TABLE IF EXISTS {copy}")).await?;
    Ok(is_identical)
}

/// Gives a table its `complete` definition, unless an earlier attempt has.
pub(super) async fn build(
    conn: &mut InstanceConn,
    table: &str,
    complete: &str,
) -> Result<(), BackupError> {
    if definition(conn, table).await? == complete {
        return Ok(());
    }
    if let Some(clauses) = IndexClauses::of(complete) {
        let built = conn
            .run(&format!("ALTER TABLE {table} {}", clauses.add))
            .await;
        built.map_err(|error| failed(format!("cannot build the indexes of {table}: {error}")))?;
    }
    if definition(conn, table).await? != complete {
        return Err(failed(format!(
            "the definition of {table} was changed during the restore"
        )));
    }
    Ok(())
}
