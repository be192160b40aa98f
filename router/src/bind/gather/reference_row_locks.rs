//! FOR UPDATE with SKIP LOCKED or LIMIT on a reference table. A row is available only if it is unlocked on
//! every shard. Rows are identified by primary key, because each shard would skip or pick different ones.

use crate::bind::filter::FilterText;
use crate::bind::gather::schedule::TableRead;
use crate::plan::locking::key_literals::KeyLiterals;
use catalog::Catalog;
use sql::ident::quote_name;

/// Builds the statements for one such read. Their first column holds the keys of the locked rows as SQL
/// literals.
#[derive(Debug)]
pub struct ReferenceRowLocker<'r> {
    read: TableRead<'r>,
    literals: KeyLiterals,
    lock: &'r [u8],
}

impl<'r> ReferenceRowLocker<'r> {
    /// `None` unless the read is of a reference table and has SKIP LOCKED or locks only the first rows.
    pub fn of(read: &TableRead<'r>, catalog: &Catalog, lock: &'r [u8]) -> Option<Self> {
        let copied = read.copied;
        let name = &read.copied.table.name;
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

    /// True if the read has a LIMIT, so that other rows replace the skipped ones.
    pub fn has_limit(&self) -> bool {
        self.read.fetch.first.is_some()
    }

    /// The locking read for the source shard, excluding the rows in `held`, which are locked on other shards.
    /// It takes the read's parameters. `indexes` is as for [`TableRead::select`].
    pub fn on_first_shard(&self, held: &[String], indexes: &[(String, String)]) -> Vec<u8> {
        let mut read = self.read.clone();
        if !held.is_empty() {
            read.and(FilterText::plain(self.literals.any_of(held)).not_true());
        }
        let hint = self.read.index_hint(indexes);
        let select = read.select_list(&self.list(), &[], &hint);
        [&select[..], b" ", self.lock].concat()
    }

    /// The statement that locks `rows` by primary key on the other shards.
    pub fn by_key(&self, rows: &[String]) -> Vec<u8> {
        let list = self.list();
        let table = self.read.copied.table.name.quoted();
        let keys = self.literals.any_of(rows);
        let count = rows.len();
        let select =
            format!("SELECT {list} FROM {table} FORCE INDEX (PRIMARY) WHERE {keys} LIMIT {count} ");
        [select.as_bytes(), self.lock].concat()
    }

    /// If only the key were selected, the server would scan and lock a whole index of a small table.
    fn list(&self) -> String {
        let table = quote_name(&self.read.copied.table.name.table);
        format!("{}, {table}.*", self.literals.expression)
    }

    /// The read, restricted to `rows`.
    pub fn restricted_to(mut self, rows: &[String]) -> TableRead<'r> {
        let keys = self.literals.any_of(rows);
        let shards = self.read.shards.iter();
        self.read.locked = shards.map(|shard| (*shard, keys.clone())).collect();
        self.read
    }
}
