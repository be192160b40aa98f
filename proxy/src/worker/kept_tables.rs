//! Tables whose changes a shard keeps images of, as far as this worker knows.

use catalog::{ShardId, TableName};
use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::time::Instant;

/// A shard that keeps images of a table.
#[derive(Clone, Copy)]
pub(super) struct Ready {
    pub(super) shard: ShardId,
    pub(super) since: Instant,
    /// Average length of a row, as the server estimates it.
    pub(super) row_bytes: u64,
}

/// What was found ready under one epoch of the catalog. A change of structure ends the keeping of images
/// before it begins, and begins with an epoch of its own.
#[derive(Default)]
pub(crate) struct KeptTables {
    pub(super) epoch: Cell<u64>,
    pub(super) ready: RefCell<HashMap<TableName, Vec<Ready>>>,
}

impl KeptTables {
    pub(super) fn find(&self, shard: ShardId, table: &TableName) -> Option<Ready> {
        let ready = self.ready.borrow();
        let shards = ready.get(table)?;
        shards.iter().find(|r| r.shard == shard).copied()
    }

    pub(super) fn put(&self, table: &TableName, found: Ready) {
        let mut ready = self.ready.borrow_mut();
        let shards = ready.entry(table.clone()).or_default();
        shards.retain(|r| r.shard != found.shard);
        shards.push(found);
    }
}
