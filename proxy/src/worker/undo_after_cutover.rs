//! Restores the undo logs of resharded tables before transactions use them again.
//!
//! A cutover leaves its tables without undo triggers, and CREATE TRIGGER waits for every transaction that has
//! used the table. Transactions that went ahead would block the triggers that they need, and fail.

use super::Worker;
use super::undo_table_cache::PendingUndoLog;
use crate::resharded_tables::ReshardState;
use catalog::Catalog;
use std::rc::Rc;
use std::time::Duration;
use tokio::sync::OnceCell;
use txn::undo::policy::is_set_up_ahead;

impl Worker {
    /// Notes the tables that were cut over between the worker's catalog and `next`.
    pub(super) fn note_cutovers(&self, next: &Catalog) {
        let mut pending = self.undo_tables.after_cutover.borrow_mut();
        pending.retain(|_, log| next.tables.contains_key(&log.table));
        let is_new = |epoch: &u64| *epoch > self.epoch();
        if !next.moved.values().any(is_new) || !is_set_up_ahead(next, self.flavor.get()) {
            return;
        }
        for table in next.tables.values() {
            if next.moved.get(&table.id).is_some_and(is_new) {
                let (table, restored) = (table.name.clone(), OnceCell::new());
                pending.insert(
                    table.to_string(),
                    Rc::new(PendingUndoLog { table, restored }),
                );
            }
        }
    }

    /// Returns an undo log that must be restored before a transaction uses these tables.
    pub(crate) fn pending_undo_log(&self, moved: &ReshardState) -> Option<Rc<PendingUndoLog>> {
        let pending = self.undo_tables.after_cutover.borrow();
        let mut tables = moved.tables.iter();
        tables.find_map(|table| pending.get(&*table.name).cloned())
    }

    /// Restores an undo log. After `patience`, that is left to the background task and to the transactions.
    pub(crate) async fn restore_after_cutover(&self, log: &Rc<PendingUndoLog>, patience: Duration) {
        let restore = async || {
            let (catalog, tables) = (self.catalog(), [log.table.clone()]);
            let _ = tokio::time::timeout(patience, self.restore_undo_logs(&catalog, &tables)).await;
        };
        log.restored.get_or_init(restore).await;
        let mut pending = self.undo_tables.after_cutover.borrow_mut();
        pending.retain(|_, other| !Rc::ptr_eq(other, log));
    }
}
