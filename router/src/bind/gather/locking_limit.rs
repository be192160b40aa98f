//! Locking fetches with LIMIT: a merged read locks the first rows across all shards, and only those rows are
//! fetched.

use crate::bind::gather::schedule::TableRead;
use crate::plan::locking::key_literals::KeyLiterals;
use catalog::{Catalog, ShardId};
use sql::ident::quote_name;

/// The read that locks the first rows. Its first column holds their primary keys as SQL literals.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FirstRowsRead {
    /// The SQL text, in UTF-8.
    pub text: Vec<u8>,
    /// The indexes of the statement's parameters that appear in `text`.
    pub params: Vec<u16>,
    /// Rows may tie in the sort order.
    pub may_tie: bool,
    literals: KeyLiterals,
}

impl TableRead<'_> {
    /// Builds the read with the locking clause `lock`. `None` unless the fetch pushes a LIMIT to several
    /// shards.
    pub fn first_rows_read(&self, catalog: &Catalog, lock: &[u8]) -> Option<FirstRowsRead> {
        let fetch = self.fetch;
        let name = &self.copied.table.name;
        let is_own = fetch.links.is_empty() || fetch.yields_to.is_some();
        let first = fetch.first.as_ref().filter(|_| is_own)?;
        if lock.is_empty() || self.shards.len() < 2 {
            return None;
        }
        let definition = &catalog.tables.get(name)?.definition;
        let literals = KeyLiterals::of_primary_key(&name.table, definition)?;
        let is_sorted = first.starts_with("ORDER");
        // If only the key were selected, the server could use any index and start with different rows.
        let others = if is_sorted {
            String::new()
        } else {
            format!(", {}.*", quote_name(&name.table))
        };
        let table = self.copied.table.name.quoted();
        let mut text = format!("SELECT {}{others} FROM {table} ", literals.expression).into_bytes();
        if let Some(filter) = &self.filter {
            text.extend([b"WHERE ", &filter.text[..], b"\n"].concat());
        }
        text.extend([first.as_bytes(), b" ", lock].concat());
        Some(FirstRowsRead {
            text,
            params: self.params(),
            // With SKIP LOCKED the set of unlocked rows is nondeterministic anyway.
            may_tie: is_sorted && !fetch.is_total && !self.copied.skips_locked(),
            literals,
        })
    }

    /// Restricts the fetch to `rows`, which `read` has locked.
    pub fn restrict_to(&mut self, read: &FirstRowsRead, rows: &[(ShardId, String)]) {
        let of_shard = |shard: &ShardId| {
            let own = rows.iter().filter(|(of, _)| of == shard);
            let keys = Vec::from_iter(own.map(|(_, key)| key.clone()));
            (*shard, read.literals.any_of(&keys))
        };
        self.locked = self.shards.iter().map(of_shard).collect();
    }
}
