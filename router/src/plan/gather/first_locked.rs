//! A copy of the first rows of a table, read with locks: a merged read locks the first of all shards, and
//! these alone are copied.

use super::schedule::TableRead;
use crate::plan::key_literals::KeyLiterals;
use catalog::{Catalog, ShardId};
use sql::ident::quote_name;

/// The read that locks them. Its first column has the literals of their primary keys.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FirstRowsRead {
    /// In UTF-8.
    pub text: Vec<u8>,
    /// Numbers of the statement's parameters in it.
    pub params: Vec<u16>,
    /// Rows may tie in its order.
    pub may_tie: bool,
    literals: KeyLiterals,
}

impl TableRead<'_> {
    /// `None` unless each of several shards would give its first rows, with this locking clause.
    pub fn first_rows_read(&self, catalog: &Catalog, lock: &[u8]) -> Option<FirstRowsRead> {
        let (fetch, name) = (self.fetch, &self.copied.table.name);
        let is_own = fetch.links.is_empty() || fetch.yields_to.is_some();
        let first = fetch.first.as_ref().filter(|_| is_own)?;
        if lock.is_empty() || self.shards.len() < 2 {
            return None;
        }
        let definition = &catalog.tables.get(name)?.definition;
        let literals = KeyLiterals::of_primary_key(&name.table, definition)?;
        let is_sorted = first.starts_with("ORDER");
        // For the key alone a server would read any index, and begin with other rows.
        let others = match is_sorted {
            true => String::new(),
            false => format!(", {}.*", quote_name(&name.table)),
        };
        let table = self.copied.on_shards();
        let mut text = format!("SELECT {}{others} FROM {table} ", literals.expression).into_bytes();
        if let Some(filter) = &self.filter {
            text.extend([b"WHERE ", &filter.text[..], b"\n"].concat());
        }
        text.extend([first.as_bytes(), b" ", lock].concat());
        Some(FirstRowsRead {
            text,
            params: self.params().to_vec(),
            // Which rows are free differs from one moment to the next anyway.
            may_tie: is_sorted && !fetch.is_total && !self.copied.skips_locked(),
            literals,
        })
    }

    /// No rows but these, which `read` has locked, are copied.
    pub fn keep_to(&mut self, read: &FirstRowsRead, rows: &[(ShardId, String)]) {
        let of_shard = |shard: &ShardId| {
            let own = rows.iter().filter(|(of, _)| of == shard);
            let keys = Vec::from_iter(own.map(|(_, key)| key.clone()));
            (*shard, read.literals.any_of(&keys))
        };
        self.locked = self.shards.iter().map(of_shard).collect();
    }
}
