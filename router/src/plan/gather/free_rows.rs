//! FOR UPDATE with SKIP LOCKED or LIMIT on a reference table: its rows are free if they are on every shard.
//! They are named by their primary keys, since each shard would skip or take other ones.

use super::schedule::TableRead;
use crate::plan::filter::FilterText;
use crate::plan::key_literals::KeyLiterals;
use catalog::Catalog;
use sql::ident::quote_name;

/// The statements for one read. Their first column has the literals of the rows that they have locked.
#[derive(Debug)]
pub struct FreeRows<'r> {
    read: TableRead<'r>,
    literals: KeyLiterals,
    lock: &'r [u8],
}

impl<'r> FreeRows<'r> {
    /// `None` unless the read skips locked rows of a reference table, or locks its first ones.
    pub fn of(read: &TableRead<'r>, catalog: &Catalog, lock: &'r [u8]) -> Option<Self> {
        let (copied, name) = (read.copied, &read.copied.table.name);
        let has_choice = copied.skips_locked() || read.fetch.first.is_some();
        if copied.also_locked_on.is_empty() || !has_choice {
            return None;
        }
        let definition = &catalog.tables.get(name)?.definition;
        Some(Self {
            literals: KeyLiterals::of_primary_key(&name.table, definition)?,
            read: read.clone(),
            lock,
        })
    }

    /// True if other rows take the place of those that are skipped.
    pub fn has_limit(&self) -> bool {
        self.read.fetch.first.is_some()
    }

    /// For the shard that rows are copied from, with the read's parameters: its rows, but for some that are
    /// locked elsewhere. `indexes` are those of [`TableRead::select`].
    pub fn on_first_shard(&self, held: &[String], indexes: &[(String, String)]) -> Vec<u8> {
        let mut read = self.read.clone();
        if !held.is_empty() {
            read.and(FilterText::plain(self.literals.any_of(held)).not_true());
        }
        let hint = self.read.index_hint(indexes);
        let select = read.select_list(&self.list(), &[], &hint);
        [&select[..], b" ", self.lock].concat()
    }

    /// For the other shards: these rows.
    pub fn by_key(&self, rows: &[String]) -> Vec<u8> {
        let (list, table) = (self.list(), self.read.copied.on_shards());
        let (keys, count) = (self.literals.any_of(rows), rows.len());
        let select =
            format!("SELECT {list} FROM {table} FORCE INDEX (PRIMARY) WHERE {keys} LIMIT {count} ");
        [select.as_bytes(), self.lock].concat()
    }

    /// For the key alone a server would go through the whole index of a small table, and lock it.
    fn list(&self) -> String {
        let table = quote_name(&self.read.copied.table.name.table);
        format!("{}, {table}.*", self.literals.expression)
    }

    /// The read of these rows alone.
    pub fn kept_to(mut self, rows: &[String]) -> TableRead<'r> {
        let keys = self.literals.any_of(rows);
        let shards = self.read.shards.iter();
        self.read.locked = shards.map(|shard| (*shard, keys.clone())).collect();
        self.read
    }
}
