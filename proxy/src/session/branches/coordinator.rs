//! Chooses a transaction's coordinator, a plain transaction that commits last, and names the participants.
//!
//! An XA branch needs its name when it begins, so in mode `xa` the first shard used is the coordinator. In
//! mode `compensating` all branches begin as plain transactions: the first shard written is the coordinator,
//! and each other branch gets its name with its first write.

use super::Branches;
use crate::session::client_state::ClientState;
use crate::session::exec_error::ExecError;
use crate::session::transaction::{OpenTransaction, Transaction};
use crate::worker::Worker;
use catalog::{Capability, ShardId};
use errors::TransactionError;
use shard::BranchName;
use std::rc::Rc;
use txn::{Gid, TransactionMode, Xid};

impl Branches {
    /// Returns the mode that the transaction has, or would get with a second shard.
    pub(crate) fn mode(&self, worker: &Worker, client: &ClientState) -> TransactionMode {
        let fixed = self.transaction.open().and_then(|open| open.mode);
        fixed.unwrap_or_else(|| client.transaction_mode(worker))
    }

    /// Checks that the transaction may use `shard`. Returns the xid if an XA branch must begin there.
    pub(super) fn enlist(
        &mut self,
        worker: &Worker,
        client: &ClientState,
        shard: ShardId,
    ) -> Result<Option<Rc<str>>, ExecError> {
        let is_open = self.get(shard).is_some_and(|b| b.open);
        let Some(first) = self.list.iter().find(|b| b.open && !b.can_prepare()) else {
            return Ok(None);
        };
        let first = first.shard;
        if is_open || first == shard {
            return Ok(None);
        }
        if self.transaction == Transaction::Idle {
            // A server opened the transaction implicitly, under autocommit=0 or in a stored program.
            self.transaction.open_explicitly();
        }
        if self.locked().next().is_some() || self.is_read_only(client) {
            return Ok(None);
        }
        let Some(open) = self.transaction.open_mut() else {
            return Ok(None);
        };
        // The mode is fixed for the whole transaction, even if the shards change meanwhile.
        let mode = *open
            .mode
            .get_or_insert_with(|| client.transaction_mode(worker));
        match mode {
            TransactionMode::OnePhase => return Ok(None),
            TransactionMode::Single => {
                let catalog = worker.catalog();
                let name = |s| catalog.shard_name(s).to_string();
                let coordinator = name(first);
                let shard = name(shard);
                return Err(TransactionError::SecondShard { coordinator, shard }.into());
            }
            TransactionMode::Xa if open.gid.is_none() => {
                if let Some(shard) = worker.shared.xa_risk() {
                    return Err(TransactionError::XaUnsafe { shard }.into());
                }
            }
            TransactionMode::Xa | TransactionMode::Auto => {}
            TransactionMode::Compensating => {
                self.choose_first_writer(worker)?;
                return Ok(None);
            }
        }
        let gid = ensure_gid(worker, open, first)?;
        Ok(Some(Xid { gid, shard }.to_string().into()))
    }

    /// Returns the name that a branch needs before it writes, if it is a participant in mode `compensating`.
    pub(super) fn name_writer(
        &mut self,
        worker: &Worker,
        client: &ClientState,
        shard: ShardId,
    ) -> Result<Option<BranchName>, ExecError> {
        self.enlist(worker, client, shard)?;
        let gid = self.choose_first_writer(worker)?;
        let Some(gid) = gid.filter(|gid| gid.coordinator() != shard) else {
            return Ok(None);
        };
        let has_undo_log = worker.catalog().shard_has(shard, Capability::UndoLog);
        Ok(Some(if has_undo_log {
            BranchName::UndoLogged(gid.to_string().into())
        } else {
            BranchName::Xa(Xid { gid, shard }.to_string().into())
        }))
    }

    /// In mode `compensating`, makes the branch that has written the coordinator, unless there is one.
    /// Returns the transaction's id; `None` before the first write and in other modes.
    pub(super) fn choose_first_writer(
        &mut self,
        worker: &Worker,
    ) -> Result<Option<Gid>, ExecError> {
        let is_compensating = self.transaction.is_compensating();
        let Some(open) = self.transaction.open_mut().filter(|_| is_compensating) else {
            return Ok(None);
        };
        if let Some(writer) = self.list.iter().find(|b| b.open && b.wrote) {
            ensure_gid(worker, open, writer.shard)?;
        }
        Ok(open.gid)
    }
}

/// Returns the transaction's id. If it has none yet, assigns one with this coordinator.
fn ensure_gid(
    worker: &Worker,
    open: &mut OpenTransaction,
    coordinator: ShardId,
) -> Result<Gid, TransactionError> {
    if open.gid.is_none() {
        open.gid = txn::recovery_service::new_gid(&worker.catalog(), coordinator);
    }
    open.gid.ok_or(TransactionError::NoTransactionId)
}
