//! Global unique indexes: hidden tables that enforce unique keys which lack the sharding key
//! (docs/decisions/global-indexes.md).
//!
//! An index table is an ordinary catalog table in the database of its base table. Its primary key consists of
//! the columns `k0`, `k1`, ..., with the types and collations of the unique key's parts. Then follow
//! [`OWNER_COLUMN`] and [`CONTENTION_COLUMN`].

use crate::column_type::TypeParts;
use crate::definition::{Column, IndexedColumn, TableDefinition, UniqueKey};
use crate::{Catalog, SameName, Table, TableName};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// The name prefix of index tables.
pub const INDEX_TABLE_PREFIX: &str = "__shardwright_index_";
/// The column with the encoded sharding key of the entry's row: `VARBINARY(255) NOT NULL`.
pub const OWNER_COLUMN: &str = "owner";
/// The length of [`OWNER_COLUMN`].
pub const OWNER_BYTES_MAX: usize = 255;
/// The column that a writer sets when it finds the entry taken: `BIGINT UNSIGNED NOT NULL DEFAULT 0`.
pub const CONTENTION_COLUMN: &str = "contention";

/// Returns the name of the index table's column for the key column at `position`.
pub fn entry_column(position: usize) -> String {
    format!("k{position}")
}

/// Returns true for the name of an index table. These tables are hidden from clients.
pub fn is_index_table(table: &str) -> bool {
    let start = table.get(..INDEX_TABLE_PREFIX.len());
    start.is_some_and(|start| start.eq_ignore_ascii_case(INDEX_TABLE_PREFIX))
}

/// The global index of one unique key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GlobalIndex {
    /// The base table's columns, in the order of [`UniqueKey::parts`].
    pub columns: Vec<String>,
    /// The prefix lengths of the last columns.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub prefixes: Vec<u32>,
    /// For a key with generated columns, the types and expressions from which the entries were computed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub computed_from: Vec<String>,
    /// The name of the index table.
    pub table: String,
    /// Whether every row has its entry.
    pub state: IndexState,
}

impl GlobalIndex {
    /// Describes a new index of `key`, whose entries go to `table`.
    pub fn building(definition: &TableDefinition, key: &UniqueKey, table: String) -> Self {
        Self {
            columns: key.part_names(),
            prefixes: key.parts().filter_map(|part| part.prefix).collect(),
            computed_from: computed_from(definition, key),
            table,
            state: IndexState::Building,
        }
    }

    /// Returns true if this is the index of `key`.
    pub fn serves(&self, key: &UniqueKey) -> bool {
        let mut pairs = self.columns.iter().zip(key.parts());
        let prefixes = key.parts().filter_map(|part| part.prefix);
        self.columns.len() == key.columns.len() + key.partial.len()
            && !key.has_expression()
            && prefixes.eq(self.prefixes.iter().copied())
            && pairs.all(|(name, part)| name.is_name(part.name))
    }

    /// Returns true if the key has a prefix or a generated column.
    pub(crate) fn is_derived(&self) -> bool {
        !self.prefixes.is_empty() || !self.computed_from.is_empty()
    }
}

/// See [`GlobalIndex::computed_from`].
fn computed_from(definition: &TableDefinition, key: &UniqueKey) -> Vec<String> {
    let describe = |column: &Column| {
        let expression = column
            .generated
            .as_ref()
            .map_or("", |g| g.expression.as_str());
        format!("{} {} {expression}", column.data_type, column.collation)
    };
    definition
        .generation_inputs(key)
        .into_iter()
        .map(describe)
        .collect()
}

impl IndexedColumn<'_> {
    /// Returns the column with the type that holds just its indexed part.
    pub fn as_entry(self, definition: &TableDefinition) -> Option<Column> {
        let mut column = definition.column(self.name)?.clone();
        if let Some(length) = self.prefix {
            let base = match column.base_type() {
                base @ ("char" | "varchar" | "binary" | "varbinary") => base,
                base if base.ends_with("text") => "varchar",
                base if base.ends_with("blob") => "varbinary",
                _ => return Some(column),
            };
            column.data_type = format!("{base}({length})");
        }
        Some(column)
    }
}

impl TableDefinition {
    /// Returns the generated columns of `key`, and those from which they are computed.
    pub fn generation_inputs(&self, key: &UniqueKey) -> Vec<&Column> {
        let mut names = key.part_names();
        names.retain(|name| self.column(name).is_some_and(|c| c.generated.is_some()));
        self.with_base_columns(&names)
    }

    /// Returns the columns whose changes the global index of `key` must follow. An index on a prefix is built
    /// in primary key order, so a row with a new primary key could slip past the build.
    pub fn index_inputs(&self, key: &UniqueKey) -> Vec<&Column> {
        let primary = self.whole_primary_key().filter(|_| !key.partial.is_empty());
        let mut names = key.part_names();
        names.extend(primary.into_iter().flat_map(UniqueKey::part_names));
        self.with_base_columns(&names)
    }
}

/// The state of a global index. Uniqueness is enforced in both.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum IndexState {
    /// Older rows may lack entries. Writers maintain the entries, and also search all shards for duplicates.
    Building,
    /// Every row has its entry.
    Public,
}

/// How a unique key is enforced.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Uniqueness<'t> {
    /// By each shard alone: the table is not sharded, or the key contains the sharding key.
    Local,
    /// By the application (TRUST UNIQUE).
    Trusted,
    /// The key contains the AUTO_INCREMENT column. Generated ids are unique, and explicit ones are searched
    /// for on all shards.
    Sequence,
    /// By a global index.
    Indexed(&'t GlobalIndex),
    /// The key needs a global index and has none. Writers search all shards for duplicates.
    Unindexed,
}

/// The way in which values of a column are copied to index entries and compared with them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ValueClass {
    /// Exact numbers.
    Number,
    /// Binary strings.
    Bytes,
    /// Character strings, and types with an exact text form such as DATE, ENUM and UUID.
    Text,
    /// TIMESTAMP, whose text form depends on the time zone.
    Timestamp,
}

impl ValueClass {
    /// Classifies a column; `None` if it cannot be part of a global index.
    pub fn of(column: &Column) -> Option<ValueClass> {
        let parts = TypeParts::of(column);
        Some(match parts.base {
            _ if parts.integer_bounds().is_some() => ValueClass::Number,
            "decimal" | "bit" | "year" => ValueClass::Number,
            "binary" | "varbinary" => ValueClass::Bytes,
            "char" | "varchar" | "enum" | "set" | "date" | "datetime" | "time" | "uuid"
            | "inet4" | "inet6" => ValueClass::Text,
            "timestamp" => ValueClass::Timestamp,
            _ => return None,
        })
    }
}

impl Table {
    /// Returns how one of the table's unique keys is enforced.
    pub fn uniqueness(&self, key: &UniqueKey) -> Uniqueness<'_> {
        let has = |column: &String| key.parts().any(|part| column.is_name(part.name));
        let has_all = |columns: &Vec<String>| columns.iter().all(has);
        let id = self.auto_increment.as_ref();
        if self.sharding().is_none_or(|s| key.has_all(&s.key)) {
            Uniqueness::Local
        } else if self.options.trusted_unique.iter().any(has_all) {
            Uniqueness::Trusted
        } else if id.is_some_and(|id| key.has(&id.column)) {
            Uniqueness::Sequence
        } else {
            let index = self.options.global_indexes.iter().find(|i| i.serves(key));
            index.map_or(Uniqueness::Unindexed, Uniqueness::Indexed)
        }
    }

    /// Returns the unique keys that have or need a global index.
    pub fn indexed_keys(&self) -> impl Iterator<Item = &UniqueKey> {
        self.definition.unique_keys.iter().filter(|key| {
            matches!(
                self.uniqueness(key),
                Uniqueness::Indexed(_) | Uniqueness::Unindexed
            )
        })
    }

    /// Returns true if only a proxy may assign the column, because it checks the new value on other shards.
    pub fn is_globally_unique_column(&self, column: &str) -> bool {
        let mut keys = self.definition.unique_keys.iter();
        keys.any(|key| match self.uniqueness(key) {
            Uniqueness::Local | Uniqueness::Trusted => false,
            Uniqueness::Sequence => key.has(column),
            Uniqueness::Indexed(_) | Uniqueness::Unindexed => {
                let inputs = self.definition.index_inputs(key);
                inputs.iter().any(|input| input.name.is_name(column))
            }
        })
    }

    /// Returns the names of the table's index tables.
    pub fn index_tables(&self) -> impl Iterator<Item = TableName> {
        let indexes = self.options.global_indexes.iter();
        indexes.map(|index| TableName::new(&self.name.database, &index.table))
    }

    /// Returns true if a key lacks its global index, or the index may lack entries.
    pub fn has_incomplete_index(&self) -> bool {
        self.incomplete_keys().next().is_some()
    }

    /// Returns the keys that lack their global index, or whose index may lack entries.
    pub fn incomplete_keys(&self) -> impl Iterator<Item = &UniqueKey> {
        self.indexed_keys().filter(|key| {
            !matches!(self.uniqueness(key), Uniqueness::Indexed(i) if i.state == IndexState::Public)
        })
    }

    /// Returns the table without the global indexes that `is_unwanted` selects.
    pub fn without_indexes(&self, is_unwanted: impl Fn(&GlobalIndex) -> bool) -> Table {
        let mut table = self.clone();
        let indexes = &mut Arc::make_mut(&mut table.options).global_indexes;
        indexes.retain(|index| !is_unwanted(index));
        table
    }
}

impl Catalog {
    /// Returns the table that holds the entries of one of `table`'s indexes.
    pub fn index_table(&self, table: &Table, index: &GlobalIndex) -> Option<&Arc<Table>> {
        self.table(&table.name.database, &index.table)
    }

    /// Returns the tables and views that clients see, which excludes index tables.
    pub fn visible_tables(&self) -> impl Iterator<Item = &Arc<Table>> {
        self.tables
            .values()
            .filter(|t| !is_index_table(&t.name.table))
    }

    /// Returns `table` without the TRUST UNIQUE lists that have lost a column, and without the global indexes
    /// that no key needs or whose entries have other types, collations or expressions than its columns.
    pub fn without_outdated_options(&self, mut table: Table) -> Table {
        let exists = |column: &String| table.definition.column(column).is_some();
        let trusted = &mut Arc::make_mut(&mut table.options).trusted_unique;
        trusted.retain(|columns| columns.iter().all(exists));
        let fits = |index: &GlobalIndex| {
            let mut keys = table.indexed_keys();
            let entries = self.index_table(&table, index).map(|t| &t.definition);
            let is_same = |(at, part): (usize, IndexedColumn<'_>)| {
                let entry = entries.and_then(|e| e.column(&entry_column(at)));
                let both = entry.zip(part.as_entry(&table.definition));
                both.is_some_and(|(a, b)| a.data_type == b.data_type && a.collation == b.collation)
            };
            keys.any(|key| {
                index.serves(key)
                    && index.computed_from == computed_from(&table.definition, key)
                    && key.parts().enumerate().all(is_same)
            })
        };
        table.without_indexes(|index| !fits(index))
    }

    /// Marks as detached the index tables that a table, formerly `before`, no longer has. Jobs drop them.
    pub(crate) fn detach_index_tables(&mut self, before: Option<Arc<Table>>) {
        let Some(before) = before else { return };
        let now = self.tables.get(&before.name).into_iter();
        let kept = Vec::from_iter(now.flat_map(|table| table.index_tables()));
        for name in before.index_tables().filter(|name| !kept.contains(name)) {
            if let Some(table) = self.tables_mut().get_mut(&name) {
                Arc::make_mut(&mut Arc::make_mut(table).options).is_detached = true;
            }
        }
    }

    /// Returns the objects of a job, followed by their index tables.
    pub(crate) fn with_index_tables(&self, objects: &[TableName]) -> Vec<TableName> {
        let tables = objects.iter().filter_map(|name| self.tables.get(name));
        let index_tables = tables.flat_map(|table| table.index_tables());
        objects.iter().cloned().chain(index_tables).collect()
    }
}
