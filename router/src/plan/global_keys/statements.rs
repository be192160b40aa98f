//! The statements that read the key values of rows, and that maintain index entries. They do not depend on
//! the session's settings, except as [`GlobalKeys::needs_utc`] says.

use super::{GlobalKeys, TrackedKey};
use crate::Refusal;
use crate::plan::global_keys::owner_hint::OwnerHint;
use crate::plan::global_keys::value::{KeyTuple, RowValues};
use crate::plan::select::gather::NO_LIMIT;
use catalog::Table;
use catalog::global_index::{CONTENTION_COLUMN, OWNER_COLUMN, entry_column};
use errors::WriteError;
use sql::ident::quote_name;
use sql::literal::hex_string;

/// An index entry: a key's value, and the sharding key of its row.
pub type IndexEntry<'e> = (&'e KeyTuple, &'e OwnerHint);

/// The lock that a read takes on the rows it finds.
#[derive(Clone, Copy)]
pub enum KeyReadLock {
    /// A shared lock.
    Shared,
    /// An exclusive lock.
    Exclusive,
}

/// Parses the first column of [`GlobalKeys::find_rows`] and [`GlobalKeys::contended_entries`]: the positions
/// of the given values that equal the result row's.
pub fn ordinals(cell: Option<&[u8]>) -> Vec<usize> {
    let text = String::from_utf8_lossy(cell.unwrap_or_default());
    text.split(',').filter_map(|n| n.parse().ok()).collect()
}

impl GlobalKeys {
    /// The select list for the tracked columns. `alias` is empty, or ends with a dot.
    pub fn select_list(&self, alias: &str) -> String {
        Vec::from_iter(self.columns.iter().map(|part| part.expression(alias))).join(", ")
    }

    /// Validates the cells that [`Self::select_list`] returned. Fails for bytes that are not characters of
    /// their column's character set.
    pub fn read_row(&self, cells: &[Option<Vec<u8>>]) -> Result<RowValues, Refusal> {
        for (at, part) in self.columns.iter().enumerate() {
            let cell = cells.get(at);
            if !cell.is_some_and(|cell| cell.as_ref().is_none_or(|v| part.is_valid(v))) {
                let column = part.column.name.clone();
                let table = self.table.name.to_string();
                return Err(WriteError::UnreadableKeyValue { column, table }.into());
            }
        }
        Ok(cells[..self.columns.len()].to_vec())
    }

    /// The most values of `key` to search for in one statement, if `usual` is the limit for whole columns.
    pub fn batch_size(&self, key: &TrackedKey, usual: usize) -> usize {
        // With more long prefixes, MySQL exceeds `range_optimizer_max_mem_size` and scans the table.
        const PREFIXES_MAX: usize = 100;
        if self.has_prefix(key) {
            usual.min(PREFIXES_MAX)
        } else {
            usual
        }
    }

    /// The condition that a row has one of these values of `key`.
    pub fn row_condition(&self, key: &TrackedKey, values: &[&KeyTuple]) -> String {
        let columns = self.row_columns(key);
        if !self.has_prefix(key) {
            return self.any_of(key, &columns, values);
        }
        let each = values.iter().map(|value| {
            let parts = key.columns.iter().zip(value.iter());
            let ranges = parts.filter_map(|(at, part)| self.columns[*at].prefix_range(part));
            let mut all = vec![self.equals(key, &columns, value)];
            all.extend(ranges);
            all.join(" AND ")
        });
        Vec::from_iter(each).join(" OR ")
    }

    /// A locking read of the rows that have one of these values of `key`. It returns [`ordinals`], then the
    /// tracked columns.
    pub fn find_rows(&self, key: &TrackedKey, values: &[&KeyTuple], lock: KeyReadLock) -> String {
        let lock = match lock {
            KeyReadLock::Shared => "LOCK IN SHARE MODE",
            KeyReadLock::Exclusive => "FOR UPDATE",
        };
        format!(
            "SELECT {}, {} {} {NO_LIMIT} {lock}",
            self.ordinal_list(key, &self.row_columns(key), values),
            self.select_list(""),
            self.rows_source(key, values)
        )
    }

    /// A query that returns a row if any of these values of `key` exists, and fails if it is being written.
    pub fn probe_rows(&self, key: &TrackedKey, values: &[&KeyTuple], is_mariadb: bool) -> String {
        let lock = if is_mariadb {
            "LOCK IN SHARE MODE"
        } else {
            "FOR SHARE"
        };
        format!(
            "SELECT 1 {} LIMIT 1 {lock} NOWAIT",
            self.rows_source(key, values)
        )
    }

    /// A locking read of the tracked columns of the rows that have any of these values of these keys.
    pub fn find_rows_by_any(&self, values: &[(&TrackedKey, KeyTuple)]) -> String {
        let each = values.iter().map(|(key, value)| {
            let list = self.select_list("");
            let source = self.rows_source(key, &[value]);
            format!("(SELECT {list} {source} LIMIT 1 FOR UPDATE)")
        });
        let all = Vec::from_iter(each).join(" UNION ALL ");
        if values.len() > 1 {
            format!("{all} {NO_LIMIT}")
        } else {
            all
        }
    }

    /// Deletes the row with this value of `key`.
    pub fn delete_row(&self, key: &TrackedKey, value: &KeyTuple) -> String {
        let table = self.table.name.quoted();
        let condition = self.row_condition(key, &[value]);
        format!("DELETE FROM {table} WHERE {condition}")
    }

    /// Inserts entries. Those that exist are locked and marked with `token`, which must be random and not 0;
    /// each counts as two affected rows. Unlike a locking read, this locks no gaps.
    pub fn claim_entries(
        &self,
        key: &TrackedKey,
        index: &Table,
        entries: &[IndexEntry<'_>],
        token: u64,
    ) -> String {
        let insert = self.insert_entries(key, index, entries);
        format!("{insert} ON DUPLICATE KEY UPDATE {CONTENTION_COLUMN} = {token}")
    }

    /// Inserts entries, or overwrites their owners.
    pub fn overwrite_entries(
        &self,
        key: &TrackedKey,
        index: &Table,
        entries: &[IndexEntry<'_>],
    ) -> String {
        let insert = self.insert_entries(key, index, entries);
        let owner = quote_name(OWNER_COLUMN);
        format!("{insert} ON DUPLICATE KEY UPDATE {owner} = VALUES({owner})")
    }

    /// Reads the entries that [`Self::claim_entries`] found taken. It returns [`ordinals`], then the owner.
    pub fn contended_entries(
        &self,
        key: &TrackedKey,
        index: &Table,
        values: &[&KeyTuple],
    ) -> String {
        let columns = entry_columns(key);
        format!(
            "SELECT {}, {} FROM {} FORCE INDEX (PRIMARY) WHERE ({}) AND {CONTENTION_COLUMN} <> 0 \
             {NO_LIMIT} FOR UPDATE",
            self.ordinal_list(key, &columns, values),
            quote_name(OWNER_COLUMN),
            index.name.quoted(),
            self.any_of(key, &columns, values)
        )
    }

    /// Reads the owner of one entry, without locking.
    pub fn read_owner(&self, key: &TrackedKey, index: &Table, value: &KeyTuple) -> String {
        let owner = quote_name(OWNER_COLUMN);
        let table = index.name.quoted();
        let condition = self.equals(key, &entry_columns(key), value);
        format!("SELECT {owner} FROM {table} WHERE {condition} LIMIT 1")
    }

    /// Deletes entries.
    pub fn delete_entries(&self, key: &TrackedKey, index: &Table, values: &[&KeyTuple]) -> String {
        // Only the multi-table syntax takes an index hint, without which a small table is locked in full.
        let table = index.name.quoted();
        let condition = self.any_of(key, &entry_columns(key), values);
        match values {
            [_] => format!("DELETE FROM {table} WHERE {condition}"),
            _ => format!("DELETE {table} FROM {table} FORCE INDEX (PRIMARY) WHERE {condition}"),
        }
    }

    /// Inserts entries; fails if one exists.
    pub fn insert_entries(
        &self,
        key: &TrackedKey,
        index: &Table,
        entries: &[IndexEntry<'_>],
    ) -> String {
        let row = |(value, owner): &IndexEntry<'_>| {
            let literals = Vec::from_iter(self.literals(key, value)).join(", ");
            format!("({literals}, {})", hex_string("binary", owner.stored()))
        };
        format!(
            "INSERT INTO {} ({}, {}) VALUES {}",
            index.name.quoted(),
            entry_columns(key).join(", "),
            quote_name(OWNER_COLUMN),
            Vec::from_iter(entries.iter().map(row)).join(", ")
        )
    }

    fn rows_source(&self, key: &TrackedKey, values: &[&KeyTuple]) -> String {
        let table = self.table.name.quoted();
        let index = quote_name(&key.name);
        let condition = self.row_condition(key, values);
        format!("FROM {table} FORCE INDEX ({index}) WHERE {condition}")
    }

    fn row_columns(&self, key: &TrackedKey) -> Vec<String> {
        let name = |at: &usize| self.columns[*at].indexed("");
        key.columns.iter().map(name).collect()
    }

    fn literals(&self, key: &TrackedKey, value: &KeyTuple) -> impl Iterator<Item = String> {
        let parts = key.columns.iter().zip(value);
        parts.map(|(at, part)| self.columns[*at].literal(part))
    }

    fn equals(&self, key: &TrackedKey, columns: &[String], value: &KeyTuple) -> String {
        let pairs = columns.iter().zip(self.literals(key, value));
        Vec::from_iter(pairs.map(|(column, value)| format!("{column} = {value}"))).join(" AND ")
    }

    fn any_of(&self, key: &TrackedKey, columns: &[String], values: &[&KeyTuple]) -> String {
        if let ([column], [_, _, ..]) = (columns, values) {
            let list = values.iter().flat_map(|value| self.literals(key, value));
            return format!("{column} IN ({})", Vec::from_iter(list).join(", "));
        }
        let each = values.iter().map(|value| self.equals(key, columns, value));
        Vec::from_iter(each).join(" OR ")
    }

    /// The server matches rows to values, because it alone knows which strings are equal.
    fn ordinal_list(&self, key: &TrackedKey, columns: &[String], values: &[&KeyTuple]) -> String {
        let each = values.iter().enumerate();
        let each =
            each.map(|(n, value)| format!("IF({}, {n}, NULL)", self.equals(key, columns, value)));
        let list = Vec::from_iter(each).join(", ");
        format!("CAST(CONCAT_WS(_binary ',', {list}) AS BINARY)")
    }
}

fn entry_columns(key: &TrackedKey) -> Vec<String> {
    (0..key.columns.len()).map(entry_column).collect()
}
