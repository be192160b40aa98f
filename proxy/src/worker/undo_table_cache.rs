//! A worker's cache of the tables that have undo logging enabled on each shard.

use super::undo_invalidation::OutdatedLogs;
use crate::idle_connections::IdleConnections;
use catalog::{Catalog, ShardId, TableName};
use shard::ServerConn;
use std::cell::RefCell;
use std::collections::HashMap;
use std::rc::Rc;
use std::time::Instant;
use tokio::sync::{Mutex, OnceCell};

/// What a worker knows of an undo log.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum UndoLogState {
    /// The log exists, or the table can have none. The background task has nothing to do, but a writer must
    /// check it.
    Unverified,
    /// The log is complete, and the size of its rows is left to the first writer to read.
    Complete,
    /// Writers may use the log.
    Ready {
        /// The average row length, as estimated by the server.
        row_bytes: u64,
    },
}

/// The undo log of a table on one shard.
#[derive(Clone, Copy)]
pub(super) struct UndoTable {
    pub(super) shard: ShardId,
    /// When the check of the log began.
    pub(super) since: Instant,
    pub(super) state: UndoLogState,
}

impl UndoTable {
    pub(super) fn is_complete(&self) -> bool {
        self.state != UndoLogState::Unverified
    }
}

/// A table that was cut over, and whose undo log this worker has not checked since.
pub(crate) struct PendingUndoLog {
    pub(super) table: TableName,
    /// Set by the first session that needs the table; the others wait for it.
    pub(super) restored: OnceCell<()>,
}

/// A connection of the management account, with the catalog epoch at which it was opened.
pub(super) type UndoReader = Option<(u64, ServerConn)>;

/// The undo logs that a worker has checked, and that no catalog change has affected since.
#[derive(Default)]
pub(crate) struct UndoTableCache {
    /// Each list is sorted by shard.
    checked: RefCell<HashMap<TableName, Vec<UndoTable>>>,
    /// The connections that check and set up undo logs.
    pub(super) connections: IdleConnections,
    /// Held by the session that fills the cache for a shard, so that the others use its result.
    pub(super) filling: RefCell<HashMap<ShardId, Rc<Mutex<()>>>>,
    /// For each shard, the connection that searches its undo logs.
    pub(super) readers: RefCell<HashMap<ShardId, Rc<Mutex<UndoReader>>>>,
    /// By qualified table name.
    pub(super) after_cutover: RefCell<HashMap<String, Rc<PendingUndoLog>>>,
}

impl UndoTableCache {
    /// Forgets the undo logs that may be different under the catalog `next`.
    pub(super) fn follow(&self, now: &Catalog, next: &Catalog) {
        let mut checked = self.checked.borrow_mut();
        if checked.is_empty() {
            return;
        }
        match OutdatedLogs::between(now, next) {
            OutdatedLogs::All => checked.clear(),
            OutdatedLogs::Tables(names) => {
                for name in &names {
                    checked.remove(name);
                }
            }
        }
    }

    pub(super) fn find(&self, shard: ShardId, table: &TableName) -> Option<UndoTable> {
        let checked = self.checked.borrow();
        let shards = checked.get(table)?;
        let position = shards.binary_search_by_key(&shard, |r| r.shard).ok()?;
        Some(shards[position])
    }

    pub(super) fn put(&self, table: &TableName, found: UndoTable) {
        let mut checked = self.checked.borrow_mut();
        let shards = checked.entry(table.clone()).or_default();
        match shards.binary_search_by_key(&found.shard, |r| r.shard) {
            Ok(position) => shards[position] = found,
            Err(position) => shards.insert(position, found),
        }
    }
}
