//! Mode `compensating`: what a statement changes beside the transaction's home is kept, so that it can be
//! undone.

use super::branches::Branches;
use super::client_state::ClientState;
use super::stop::Stop;
use crate::worker::Worker;
use catalog::{ShardId, TableName};
use errors::TransactionError;
use shard::BranchName;
use std::rc::Rc;
use txn::undo::setup::Kept;
use txn::unfinished::age;

impl Branches {
    /// Before the statement that runs changes something on a shard: the tables of which images are kept there
    /// from now on.
    pub(super) async fn keep_images(
        &mut self,
        worker: &Worker,
        client: &ClientState,
        shard: ShardId,
    ) -> Result<Rc<[TableName]>, Stop> {
        let open = self.get(shard).filter(|b| b.open).map(|b| b.keeps_images);
        let kept = match open {
            Some(kept) => kept,
            None => {
                let name = self.name_branch(worker, client, shard)?;
                matches!(name, Some(BranchName::Kept(_)))
            }
        };
        match kept {
            // Boxed: other writes must not carry what a login to the shard needs.
            true => Box::pin(self.have_images_kept(worker, shard)).await,
            false => Ok(Rc::default()),
        }
    }

    async fn have_images_kept(
        &mut self,
        worker: &Worker,
        shard: ShardId,
    ) -> Result<Rc<[TableName]>, Stop> {
        let name = || worker.catalog().shard_name(shard).to_string();
        if self.may_change.others {
            return Err(TransactionError::StoredCodeApart { shard: name() }.into());
        }
        let tables = self.may_change.tables.clone();
        if let Some(limit) = self.undo_limit(worker) {
            return Err(TransactionError::TooMuchToUndo { limit }.into());
        }
        for table in tables.iter() {
            let mut made = worker.keep_images(shard, table, true).await;
            if matches!(made, Ok(Kept::Busy(_))) {
                // It may be this transaction that uses the table: the next attempt finds all prepared.
                self.rollback_all().await;
                made = worker.keep_images(shard, table, false).await;
                let why = match made {
                    Ok(Kept::Busy(why)) => why,
                    Err(e) => e.to_string(),
                    Ok(_) => "it was in use".into(),
                };
                let (table, shard) = (table.to_string(), name());
                return Err(TransactionError::UndoBusy { table, shard, why }.into());
            }
            let why = match made {
                Ok(Kept::Ready | Kept::Missing | Kept::Busy(_)) => continue,
                Ok(Kept::Never(why)) => why.to_string(),
                Ok(Kept::Refused(why)) => why,
                Err(e) => return Err(self.abort(e).await),
            };
            let (table, shard) = (table.to_string(), name());
            return Err(TransactionError::NotUndoable { table, shard, why }.into());
        }
        let bytes = tables.iter().map(|t| worker.image_bytes(shard, t));
        self.image_bytes = bytes.max().unwrap_or(0);
        Ok(tables)
    }

    /// The setting that the transaction has come to, if it has: what it has changed must be undone within
    /// reasonable time, should its home not commit.
    fn undo_limit(&self, worker: &Worker) -> Option<&'static str> {
        let config = &worker.shared.transactions;
        let open_s = self.transaction.gid().map_or(0, |gid| age(gid).as_secs());
        let limits = [
            (self.changed, config.undo_rows_max, "undo_rows_max"),
            (self.kept_bytes, config.undo_bytes_max, "undo_bytes_max"),
            (open_s, config.undo_open_s_max, "undo_open_s_max"),
        ];
        let reached = limits.into_iter().find(|(now, max, _)| now >= max);
        reached.map(|(.., name)| name)
    }

    /// A statement has changed so many rows.
    pub(crate) fn count_changed(&mut self, rows: u64) {
        if !self.in_transaction() {
            // It was one of its own, and is over.
            (self.changed, self.kept_bytes, self.image_bytes) = (0, 0, 0);
            return;
        }
        self.changed += rows;
        // The row before and the row after.
        let bytes = rows.saturating_mul(2 * std::mem::take(&mut self.image_bytes));
        self.kept_bytes = self.kept_bytes.saturating_add(bytes);
    }
}
