//! The SQL text of foreign keys and of the indexes that they need.

use crate::foreign_key::{index_name, starts_with};
use catalog::definition::{Action, ForeignKey, UniqueKey};
use catalog::{Table, TableName};
use sql::Flavor;
use sql::ddl::DeclaredIndex;
use sql::ident::quote_name;
use sql::shown_table::ShownTable;

fn column_list(columns: &[String]) -> String {
    Vec::from_iter(columns.iter().map(|c| quote_name(c))).join(", ")
}

/// Formats a foreign key as SHOW CREATE TABLE does. A parent in `database` is not qualified, and a key with
/// an empty name has no CONSTRAINT clause.
pub fn constraint(key: &ForeignKey, database: Option<&str>) -> String {
    let parent = if database == Some(key.table.database.as_str()) {
        quote_name(&key.table.table)
    } else {
        key.table.quoted()
    };
    let columns = column_list(&key.columns);
    let referred = column_list(&key.referred);
    let mut sql = format!("FOREIGN KEY ({columns}) REFERENCES {parent} ({referred})");
    if !key.name.is_empty() {
        sql = format!("CONSTRAINT {} {sql}", quote_name(&key.name));
    }
    for (event, action) in [("DELETE", key.on_delete), ("UPDATE", key.on_update)] {
        if action != Action::Restrict {
            sql += &format!(" ON {event} {action}");
        }
    }
    sql
}

/// Formats a non-unique index. Without a name, the server chooses one.
pub(crate) fn index(name: Option<&str>, columns: &[String]) -> String {
    let name = name.map(quote_name).unwrap_or_default();
    format!("KEY {name} ({})", column_list(columns))
}

/// Formats the unique key that a colocated foreign key references.
pub(crate) fn parent_key(columns: &[String]) -> String {
    format!("UNIQUE {}", index(Some(&index_name(columns)), columns))
}

/// Builds the statement that gives a table the unique key that a colocated foreign key references.
pub fn add_parent_key(table: &TableName, key: &UniqueKey) -> String {
    let table = table.quoted();
    let key = parent_key(&key.columns);
    format!("ALTER TABLE {table} ADD {key}")
}

/// Builds the statements that declare a table's key again, so that the sharding rules apply to it. A server
/// cannot replace a key by one of the same name in one statement.
pub fn redeclare(table: &TableName, key: &ForeignKey, stays_enforced: bool) -> Vec<String> {
    let table = table.quoted();
    let name = quote_name(&key.name);
    let drop = format!("ALTER TABLE {table} DROP FOREIGN KEY {name}");
    let add = format!("ADD {}", constraint(key, None));
    if stays_enforced {
        vec![drop, format!("ALTER TABLE {table} {add}")]
    } else {
        vec![format!("{drop}, {add}")]
    }
}

/// Returns the indexes in SHOW CREATE TABLE output, and the byte offset after its last definition.
pub fn indexes_of(create: &str) -> Option<(Vec<DeclaredIndex>, usize)> {
    let shown = ShownTable::parse(create, Flavor::default())?;
    let indexes = shown.plain_keys().map(|key| {
        let whole = key.parts.iter().filter(|part| part.prefix.is_none());
        DeclaredIndex {
            columns: whole.filter_map(|part| part.column.clone()).collect(),
            is_unique: key.is_unique_key(),
        }
    });
    Some((indexes.collect(), shown.items.last()?.bytes.end))
}

fn with_definitions(create: &str, end: usize, added: impl Iterator<Item = String>) -> String {
    let added = Vec::from_iter(added.map(|definition| format!(",\n  {definition}")));
    let (head, tail) = create.split_at(end);
    format!("{head}{}{tail}", added.concat())
}

/// Adds a table's foreign keys that are not enforced to its SHOW CREATE TABLE output.
pub fn with_unenforced_keys(create: &str, table: &Table) -> Option<String> {
    let keys = table.options.unenforced_keys.iter();
    let keys = keys.map(|key| constraint(key, Some(&table.name.database)));
    Some(with_definitions(create, indexes_of(create)?.1, keys))
}

/// Adds to a CREATE TABLE the unique keys `parent_keys`, and the indexes that its foreign keys `keys` lack.
pub fn with_indexes(
    create: &str,
    parent_keys: &[UniqueKey],
    keys: &[ForeignKey],
) -> Option<String> {
    let (known, end) = indexes_of(create)?;
    let known = known.iter().map(|index| &index.columns);
    let mut known = Vec::from_iter(known.chain(parent_keys.iter().map(|key| &key.columns)));
    let mut added = Vec::from_iter(parent_keys.iter().map(|key| parent_key(&key.columns)));
    for ForeignKey { columns, .. } in keys {
        if !known.iter().any(|indexed| starts_with(indexed, columns)) {
            added.push(index(Some(&index_name(columns)), columns));
            known.push(columns);
        }
    }
    Some(with_definitions(create, end, added.into_iter()))
}
