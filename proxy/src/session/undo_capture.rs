//! Undo logging in mode `compensating`: changes on participant shards are logged so that they can be undone.

use super::branches::Branches;
use super::exec_error::ExecError;
use super::statement_context::StatementContext;
use crate::cached_plan::WriteSet;
use crate::worker::Worker;
use crate::worker::undo_setup::WhenTableBusy;
use catalog::{ShardId, TableName};
use errors::TransactionError;
use router::plan::ddl::steps::shards_of;
use std::rc::Rc;
use txn::in_doubt_listing::age;
use txn::undo::policy::cascade_children;
use txn::undo::setup::UndoSetup;

impl Branches {
    /// Ensures that the running statement's changes on a participant can be undone. Returns the logged
    /// tables.
    pub(super) async fn set_up_undo_log(
        &mut self,
        worker: &Worker,
        statement: &StatementContext,
        shard: ShardId,
    ) -> Result<Rc<[TableName]>, ExecError> {
        let name = || worker.catalog().shard_name(shard).to_string();
        let tables = statement.write_set.borrow().tables.clone();
        if let Some(limit) = self.undo_limit(worker) {
            return Err(TransactionError::UndoLimit { limit }.into());
        }
        let children = Self::cascade_targets(worker, &statement.write_set.borrow(), shard);
        let mut logged_children = Vec::new();
        for table in tables.iter().chain(&children) {
            let mut setup = worker
                .ensure_undo_log(shard, table, WhenTableBusy::Yield)
                .await;
            if matches!(setup, Ok(UndoSetup::Busy(_))) {
                // This transaction may be what is using the table; a retry will find the undo log ready.
                self.rollback_all().await;
                setup = worker
                    .ensure_undo_log(shard, table, WhenTableBusy::Wait)
                    .await;
                let why = match setup {
                    Ok(UndoSetup::Busy(why)) => why,
                    Err(e) => e.to_string(),
                    Ok(_) => "it was in use".into(),
                };
                let table = table.to_string();
                let shard = name();
                return Err(TransactionError::UndoSetupFailed { table, shard, why }.into());
            }
            let is_child = children.contains(table);
            let why = match setup {
                Ok(UndoSetup::Ready) if is_child => {
                    logged_children.push(table.clone());
                    continue;
                }
                // The shard refuses the cascade if it reaches a row of this table.
                Ok(_) if is_child => continue,
                Ok(UndoSetup::Ready | UndoSetup::Missing | UndoSetup::Busy(_)) => continue,
                Ok(UndoSetup::Unsupported(why)) => why.to_string(),
                Ok(UndoSetup::Refused(why)) => why,
                Err(e) => return Err(self.abort(e).await),
            };
            let table = table.to_string();
            let shard = name();
            return Err(TransactionError::NotUndoable { table, shard, why }.into());
        }
        let bytes = tables.iter().map(|t| worker.image_bytes(shard, t));
        statement.image_bytes.set(bytes.max().unwrap_or(0));
        if logged_children.is_empty() {
            return Ok(tables);
        }
        Ok(tables.iter().cloned().chain(logged_children).collect())
    }

    /// Returns the other tables on a shard to which the running statement's deletes may cascade.
    fn cascade_targets(worker: &Worker, write_set: &WriteSet, shard: ShardId) -> Vec<TableName> {
        if !write_set.may_delete {
            return Vec::new();
        }
        let catalog = worker.catalog();
        let tables = &write_set.tables;
        let is_here = |name: &TableName| {
            let table = catalog.tables.get(name);
            table.is_some_and(|t| shards_of(&catalog, t).contains(&shard))
        };
        let children = tables.iter().flat_map(|t| cascade_children(&catalog, t));
        let children = children.filter(|child| !tables.contains(child) && is_here(child));
        children.cloned().collect()
    }

    /// Returns the name of the undo limit that the transaction has reached, if any. The limits bound the time
    /// needed to undo it if the coordinator does not commit.
    fn undo_limit(&self, worker: &Worker) -> Option<&'static str> {
        let config = &worker.shared.transactions;
        let open_s = self.transaction.gid().map_or(0, |gid| age(gid).as_secs());
        let size = &self.transaction_size;
        let limits = [
            (size.rows, config.undo_rows_max.get(), "undo_rows_max"),
            (
                size.undo_bytes,
                config.undo_bytes_max.get(),
                "undo_bytes_max",
            ),
            (open_s, config.undo_open_s_max.get(), "undo_open_s_max"),
        ];
        let reached = limits.into_iter().find(|(now, max, _)| now >= max);
        reached.map(|(.., name)| name)
    }

    /// Adds the rows changed by a statement to the transaction's totals.
    pub(crate) fn count_changed(&mut self, rows: u64, image_bytes: u64) {
        if !self.in_transaction() {
            // The statement was its own transaction, which has ended.
            self.transaction_size = Default::default();
            return;
        }
        let size = &mut self.transaction_size;
        size.rows += rows;
        // One before image and one after image per row.
        let bytes = rows.saturating_mul(2 * image_bytes);
        size.undo_bytes = size.undo_bytes.saturating_add(bytes);
    }
}
