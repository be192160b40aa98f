//! A worker's cache of the tables that have undo logging enabled on each shard.

use catalog::{Catalog, Job, ShardId, TableName};
use shard::ServerConn;
use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Instant;
use tokio::sync::{Mutex, OnceCell};

/// A shard on which undo logging is enabled for a table.
#[derive(Clone, Copy)]
pub(super) struct UndoTable {
    pub(super) shard: ShardId,
    pub(super) since: Instant,
    /// The average row length, as estimated by the server.
    pub(super) row_bytes: u64,
}

/// A table that was cut over, and whose undo log this worker has not checked since.
pub(crate) struct PendingUndoLog {
    pub(super) table: TableName,
    /// Set by the first session that needs the table; the others wait for it.
    pub(super) restored: OnceCell<()>,
}

/// A connection of the management account, with the catalog epoch at which it was opened.
pub(super) type UndoReader = Option<(u64, ServerConn)>;

/// The tables found ready under one catalog epoch. DDL disables undo logging before it runs and starts a new
/// epoch, which invalidates this cache.
#[derive(Default)]
pub(crate) struct UndoTableCache {
    pub(super) epoch: Cell<u64>,
    pub(super) ready: RefCell<HashMap<TableName, Vec<UndoTable>>>,
    /// Held by the session that fills the cache for a shard, so that the others use its result.
    pub(super) filling: RefCell<HashMap<ShardId, Rc<Mutex<()>>>>,
    /// For each shard, the connection that searches its undo logs.
    pub(super) readers: RefCell<HashMap<ShardId, Rc<Mutex<UndoReader>>>>,
    /// By qualified table name.
    pub(super) after_cutover: RefCell<HashMap<String, Rc<PendingUndoLog>>>,
}

impl UndoTableCache {
    /// Carries the cache over to the catalog `next` if an ALTER TABLE is only waiting for its table.
    /// Otherwise each of its attempts would slow down the transactions that the next one waits for.
    pub(super) fn follow(&self, now: &Catalog, next: &Catalog) {
        let jobs = || now.jobs.values().chain(next.jobs.values());
        if self.epoch.get() == now.epoch
            && jobs().any(|job| job.alter_stage().is_some())
            && jobs().all(Job::keeps_undo_logs)
            && Arc::ptr_eq(&now.tables, &next.tables)
            && (&now.shards, &now.reshards) == (&next.shards, &next.reshards)
        {
            self.epoch.set(next.epoch);
        }
    }

    pub(super) fn find(&self, shard: ShardId, table: &TableName) -> Option<UndoTable> {
        let ready = self.ready.borrow();
        let shards = ready.get(table)?;
        shards.iter().find(|r| r.shard == shard).copied()
    }

    pub(super) fn put(&self, table: &TableName, found: UndoTable) {
        let mut ready = self.ready.borrow_mut();
        let shards = ready.entry(table.clone()).or_default();
        shards.retain(|r| r.shard != found.shard);
        shards.push(found);
    }
}
