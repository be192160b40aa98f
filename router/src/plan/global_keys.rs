//! Unique keys that no shard can enforce alone: their values, the placement of their index entries, and the
//! statements that maintain and check them (docs/decisions/global-indexes.md).

mod owner_hint;
mod prefix_search;
mod statements;
mod value;

pub use owner_hint::OwnerHint;
pub use statements::{IndexEntry, KeyReadLock, ordinals};
pub use value::{KeyPart, KeyTuple, RowValues, StoredValue};

use crate::Refusal;
use catalog::definition::{IndexedColumn, UniqueKey};
use catalog::global_index::{IndexState, Uniqueness, ValueClass};
use catalog::{Catalog, SameName, ShardId, Table};
use errors::WriteError;
use std::sync::Arc;

/// How the proxy enforces a unique key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum KeyEnforcement {
    /// Not at all: each shard does, or the application.
    None,
    /// Explicit ids are searched for on all shards.
    Sequence,
    /// Each value has an entry in this table.
    Index(Arc<Table>, IndexState),
    /// Each value is searched for on all shards.
    Scan,
}

/// A unique key of a table with global keys.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TrackedKey {
    /// The index name.
    pub name: String,
    /// The positions of the key's columns in [`GlobalKeys::columns`].
    pub columns: Vec<usize>,
    /// How the proxy enforces the key.
    pub enforcement: KeyEnforcement,
}

impl TrackedKey {
    /// True if the proxy enforces the key.
    pub fn is_global(&self) -> bool {
        self.enforcement != KeyEnforcement::None
    }

    /// The key's index table, if it has one.
    pub fn index(&self) -> Option<&Arc<Table>> {
        match &self.enforcement {
            KeyEnforcement::Index(table, _) => Some(table),
            _ => None,
        }
    }

    /// True if a value without an index entry is known to be unused.
    pub fn has_all_entries(&self) -> bool {
        matches!(
            self.enforcement,
            KeyEnforcement::Index(_, IndexState::Public)
        )
    }

    /// The key's value in a row; `None` if a part is NULL, which never conflicts.
    pub fn value(&self, row: &RowValues) -> Option<KeyTuple> {
        let parts = self.columns.iter().map(|at| row.get(*at)?.clone());
        parts.collect()
    }
}

/// The tracked values of a row, with its placement.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyedRow {
    /// The values of [`GlobalKeys::columns`].
    pub values: RowValues,
    /// The row's sharding key.
    pub hint: OwnerHint,
    /// The shard that the sharding key maps to.
    pub shard: ShardId,
    /// The proxy has just generated the row's id, so no other row has it.
    pub has_generated_id: bool,
}

/// The unique keys of a sharded table, at least one of which the proxy enforces.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GlobalKeys {
    /// The table.
    pub table: Arc<Table>,
    /// The columns of the sharding key, followed by the other columns of `keys`.
    pub columns: Vec<KeyPart>,
    /// The keys whose values can be tracked, the primary key first.
    pub keys: Vec<TrackedKey>,
    /// A key that the shards enforce is missing from `keys`, because its values cannot be tracked.
    pub has_untracked_key: bool,
}

impl GlobalKeys {
    /// Describes the keys of a table; `None` if the proxy enforces none. Fails if it would have to enforce a
    /// key that cannot have a global index.
    pub fn of(catalog: &Catalog, table: &Arc<Table>) -> Result<Option<Arc<Self>>, Refusal> {
        if table.sequence_key().is_none() && table.indexed_keys().next().is_none() {
            return Ok(None);
        }
        Self::of_any(catalog, table)
    }

    /// Like [`Self::of`], also for a sharded table none of whose keys the proxy enforces.
    pub(crate) fn of_any(
        catalog: &Catalog,
        table: &Arc<Table>,
    ) -> Result<Option<Arc<Self>>, Refusal> {
        let Some(mut all) = table.sharding().and_then(|_| Self::without_keys(table)) else {
            return Ok(None);
        };
        for key in &table.definition.unique_keys {
            all.add_key(catalog, key)?;
        }
        all.keys.sort_by_key(|key| key.name != "PRIMARY");
        Ok(Some(Arc::new(all)))
    }

    /// Tracks only the sharding key; `None` if the definition has no column types.
    pub(crate) fn without_keys(table: &Arc<Table>) -> Option<Self> {
        let mut all = Self {
            table: table.clone(),
            columns: Vec::new(),
            keys: Vec::new(),
            has_untracked_key: false,
        };
        let key = table.sharding().into_iter().flat_map(|s| &s.key);
        all.track(key.map(|k| IndexedColumn::whole(&k.name)))?;
        Some(all)
    }

    /// Tracks what locates a row of any table, its sharding key and primary key, and enforces nothing.
    pub(crate) fn locator(table: &Arc<Table>) -> Option<Self> {
        let mut all = Self::without_keys(table)?;
        let primary = table.definition.whole_primary_key()?;
        let columns = all.track_plain(primary)?;
        all.keys.push(TrackedKey {
            name: primary.name.clone(),
            columns,
            enforcement: KeyEnforcement::None,
        });
        Some(all)
    }

    fn add_key(&mut self, catalog: &Catalog, key: &UniqueKey) -> Result<(), Refusal> {
        let table = self.table.clone();
        let enforcement = match table.uniqueness(key) {
            Uniqueness::Local | Uniqueness::Trusted => KeyEnforcement::None,
            Uniqueness::Sequence => KeyEnforcement::Sequence,
            Uniqueness::Unindexed => KeyEnforcement::Scan,
            Uniqueness::Indexed(index) => match catalog.index_table(&table, index) {
                Some(entries) => KeyEnforcement::Index(entries.clone(), index.state),
                None => KeyEnforcement::Scan,
            },
        };
        let columns = match enforcement {
            KeyEnforcement::None => self.track_plain(key),
            // Unique ids imply a unique key.
            KeyEnforcement::Sequence => self
                .track_plain(key)
                .or_else(|| self.track(table.sequence_key().map(IndexedColumn::whole))),
            _ if key.has_expression() => None,
            _ if key.partial.is_empty() => self.track(key.parts()),
            _ => table
                .definition
                .whole_primary_key()
                .and_then(|primary| self.track_plain(primary))
                .and_then(|_| self.track(key.parts())),
        };
        let Some(columns) = columns else {
            self.has_untracked_key = true;
            if matches!(enforcement, KeyEnforcement::None | KeyEnforcement::Sequence) {
                return Ok(());
            }
            let key = key.name.clone();
            let table = table.name.to_string();
            return Err(WriteError::UnenforceableKey { key, table }.into());
        };
        let is_repeated = self.keys.iter().any(|k| k.columns == columns);
        self.keys.push(TrackedKey {
            name: key.name.clone(),
            columns,
            enforcement: if is_repeated {
                KeyEnforcement::None
            } else {
                enforcement
            },
        });
        Ok(())
    }

    /// Tracks a key that has only whole columns, none of them generated.
    fn track_plain(&mut self, key: &UniqueKey) -> Option<Vec<usize>> {
        let is_plain =
            key.partial.is_empty() && self.table.definition.generation_inputs(key).is_empty();
        is_plain.then(|| self.track(key.parts()))?
    }

    /// Adds the columns that are new, and returns the positions of all; `None` if one cannot be tracked.
    fn track<'n>(
        &mut self,
        columns: impl IntoIterator<Item = IndexedColumn<'n>>,
    ) -> Option<Vec<usize>> {
        let part = |column| KeyPart::of(&self.table.definition, column);
        let parts: Vec<KeyPart> = columns.into_iter().map(part).collect::<Option<_>>()?;
        let position = |part: KeyPart| {
            let known = self.columns.iter().position(|known| *known == part);
            known.unwrap_or_else(|| {
                self.columns.push(part);
                self.columns.len() - 1
            })
        };
        Some(parts.into_iter().map(position).collect())
    }

    /// The position of a whole column in [`Self::columns`].
    pub fn position(&self, column: &str) -> Option<usize> {
        let mut columns = self.columns.iter();
        columns.position(|part| part.prefix.is_none() && part.column.name.is_name(column))
    }

    /// The names of the columns of `key`.
    pub fn column_names(&self, key: &TrackedKey) -> Vec<String> {
        let name = |at: &usize| self.columns[*at].column.name.clone();
        key.columns.iter().map(name).collect()
    }

    /// True if `key` has only a prefix of some column.
    pub fn has_prefix(&self, key: &TrackedKey) -> bool {
        key.columns
            .iter()
            .any(|at| self.columns[*at].prefix.is_some())
    }

    /// The key in whose order the index of `key` is built: a server cannot sort by a prefix.
    pub fn scan_key<'k>(&'k self, key: &'k TrackedKey) -> &'k TrackedKey {
        self.primary()
            .filter(|_| self.has_prefix(key))
            .unwrap_or(key)
    }

    /// The position of the AUTO_INCREMENT column in [`Self::columns`].
    pub fn id_position(&self) -> Option<usize> {
        self.position(&self.table.auto_increment.as_ref()?.column)
    }

    /// The keys that the proxy enforces.
    pub fn global(&self) -> impl Iterator<Item = &TrackedKey> {
        self.keys.iter().filter(|key| key.is_global())
    }

    /// The primary key, if its values can be tracked.
    pub fn primary(&self) -> Option<&TrackedKey> {
        self.keys.first().filter(|key| key.name == "PRIMARY")
    }

    /// True if rows with generated ids need work too.
    pub fn has_indexed_key(&self) -> bool {
        self.global()
            .any(|key| key.enforcement != KeyEnforcement::Sequence)
    }

    /// True if the statements must run with `time_zone = '+00:00'`.
    pub fn needs_utc(&self) -> bool {
        let mut columns = self.columns.iter();
        columns.any(|part| part.class == ValueClass::Timestamp)
    }

    /// The shards of the table.
    pub fn shards(&self) -> &[ShardId] {
        self.table.sharding().map_or(&[], |s| s.shards())
    }

    /// The value of `key` in a row, unless it cannot conflict: a part is NULL, or is an id just generated.
    pub fn value_to_check(&self, key: &TrackedKey, row: &KeyedRow) -> Option<KeyTuple> {
        let is_new = row.has_generated_id
            && self
                .id_position()
                .is_some_and(|id| key.columns.contains(&id));
        key.value(&row.values).filter(|_| !is_new)
    }

    /// Formats a key's value as in a duplicate entry error.
    pub fn show(&self, key: &TrackedKey, value: &KeyTuple) -> String {
        let parts = key.columns.iter().zip(value);
        Vec::from_iter(parts.map(|(at, part)| self.columns[*at].show(part))).join("-")
    }

    /// The error for a duplicate value, in the words of MariaDB or MySQL.
    pub fn duplicate_error(&self, key: &TrackedKey, value: &KeyTuple, is_mariadb: bool) -> Refusal {
        const CHARS_MAX: usize = 64;
        let mut shown = self.show(key, value);
        if shown.chars().count() > CHARS_MAX {
            let end = if is_mariadb { "..." } else { "" };
            shown = String::from_iter(shown.chars().take(CHARS_MAX - end.len())) + end;
        }
        let key = if is_mariadb {
            key.name.clone()
        } else {
            format!("{}.{}", self.table.name.table, key.name)
        };
        WriteError::DuplicateEntry { value: shown, key }.into()
    }
}
