//! Restores the undo logs of resharded and altered tables before transactions use them again.
//!
//! A cutover leaves its tables without undo triggers, and CREATE TRIGGER waits for every transaction that has
//! used the table. Transactions that went ahead would block the triggers that they need, and fail.

use super::Worker;
use super::undo_table_cache::PendingUndoLog;
use crate::resharded_tables::ReshardState;
use catalog::{Catalog, Job};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::OnceCell;
use txn::undo::policy::is_set_up_ahead;

impl Worker {
    /// Notes the tables that were cut over or altered between the worker's catalog and `next`.
    pub(super) fn note_cutovers(&self, next: &Catalog) {
        let mut pending = self.undo_tables.after_cutover.borrow_mut();
        let now = self.catalog();
        if !Arc::ptr_eq(&now.tables, &next.tables) {
            pending.retain(|_, log| next.tables.contains_key(&log.table));
        }
        if !is_set_up_ahead(next, self.flavor.get()) {
            return;
        }
        let mut names = Vec::new();
        let is_new = |epoch: &u64| *epoch > now.epoch;
        if next.moved.values().any(is_new) {
            let moved = next
                .tables
                .values()
                .filter(|t| next.moved.get(&t.id).is_some_and(is_new));
            names.extend(moved.map(|table| &table.name));
        }
        // An aborted attempt may have dropped undo triggers too, and so have the parents of a moved table.
        let is_released = |id| {
            next.reshards
                .get(id)
                .is_none_or(|job| !job.phase.is_buffering())
        };
        let attempts = now
            .reshards
            .iter()
            .filter(|(id, job)| job.phase.is_buffering() && is_released(id));
        names.extend(
            attempts
                .flat_map(|(_, job)| &job.spec.tables)
                .map(|t| &t.name),
        );
        let ended = now
            .jobs
            .values()
            .filter(|job| !next.jobs.contains_key(&job.id));
        names.extend(
            ended
                .filter(|job| !job.keeps_undo_logs())
                .flat_map(Job::staged_tables),
        );
        for name in names {
            let table = name.clone();
            let restored = OnceCell::new();
            pending.insert(
                name.to_string(),
                Rc::new(PendingUndoLog { table, restored }),
            );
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
            let catalog = self.catalog();
            let tables = [log.table.clone()];
            let _ = tokio::time::timeout(patience, self.restore_undo_logs(&catalog, &tables)).await;
        };
        log.restored.get_or_init(restore).await;
        let mut pending = self.undo_tables.after_cutover.borrow_mut();
        pending.retain(|_, other| !Rc::ptr_eq(other, log));
    }
}
