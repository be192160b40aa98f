//! Undo-logged branches, which can be compensated after they commit. The shard records before images of
//! changed rows while the transaction id is set on the connection (`txn::undo`).

use super::transaction::TransactionKind;
use crate::conn::{Effect, Section, ServerConn};
use crate::error::ShardError;
use catalog::Capability;
use std::rc::Rc;

/// The assignment that stops undo logging.
const STOP_UNDO_LOGGING: &str = "@shardwright_gid = NULL";
/// Selects the hexadecimal ids of transactions with a provisional commit.
pub(super) const LIST_PROVISIONAL: &str = "SELECT LOWER(HEX(gid)) FROM shardwright_sys.provisional";

/// The id of a participant branch, and the mechanism by which it awaits the commit decision.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BranchName {
    /// The branch is prepared on PostgreSQL; holds the xid in the syntax of XA statements.
    Xa(Rc<str>),
    /// The branch commits provisionally and can be compensated; holds the hexadecimal transaction id.
    UndoLogged(Rc<str>),
}

impl ServerConn {
    /// Plans to turn the open or planned transaction, which has no changes yet, into a participant. Does
    /// nothing if it already is one.
    pub fn plan_participant(&mut self, name: BranchName) {
        if self.is_branch() || self.has_planned_name() {
            return;
        }
        match name {
            BranchName::UndoLogged(gid) => self.plan_undo_logging(gid, false),
            BranchName::Xa(xid) => {
                // Only the adapter knows this statement: PostgreSQL needs no name before it prepares.
                let sql = format!("XA NAME {xid}");
                self.plan(Section::Transaction, &sql, Effect::Branch(xid));
            }
        }
    }

    /// Returns true if an unsent prefix makes the transaction a participant.
    pub(super) fn has_planned_name(&self) -> bool {
        let mut effects = self.planned_effects(Section::Transaction).iter();
        effects.any(|effect| matches!(effect, Effect::Branch(_) | Effect::UndoLogged(_)))
    }

    fn plan_undo_logging(&mut self, gid: Rc<str>, relative_updates: bool) {
        // Overrides the value of the previous transaction; later prefixes are planned against this one.
        self.relative_updates = relative_updates;
        let relative = u8::from(relative_updates);
        let keep = format!("SET @shardwright_gid = X'{gid}', @shardwright_relative = {relative}");
        self.plan(Section::Transaction, &keep, Effect::UndoLogged(gid));
    }

    /// Plans whether the undo log records the next changes as relative updates (deltas).
    pub fn plan_relative_updates(&mut self, relative_updates: bool) {
        if self.relative_updates == relative_updates {
            return;
        }
        // Merge with the previous SET: each statement in a packet costs the server a separate send.
        match self.unplan_undo_logging(Section::Transaction) {
            Some(gid) => self.plan_undo_logging(gid, relative_updates),
            None => {
                let sql = format!("SET @shardwright_relative = {}", u8::from(relative_updates));
                self.plan(
                    Section::Request,
                    &sql,
                    Effect::RelativeUpdates(relative_updates),
                );
            }
        }
    }

    /// Lists the hexadecimal ids of transactions with a provisional commit on this shard.
    pub async fn provisional_branches(&mut self) -> Result<Vec<String>, ShardError> {
        if !self.has(Capability::UndoLog) {
            return Ok(Vec::new());
        }
        let rows = self.rows_of(LIST_PROVISIONAL).await?;
        Ok(rows.into_iter().flatten().collect())
    }

    /// Returns true if the server can have provisional commits.
    pub fn can_compensate(&self) -> bool {
        self.has(Capability::UndoLog) && sql::Flavor::from_version(&self.version).mariadb
    }

    /// Returns true if the connection's changes are undo-logged.
    pub fn is_undo_logged(&self) -> bool {
        matches!(self.begun, TransactionKind::UndoLogged(_))
    }

    /// Queues a COMMIT together with the record that marks it as provisional.
    pub(super) async fn put_provisional_commit(
        &mut self,
        gid: &str,
        table_bits: u64,
    ) -> Result<(), ShardError> {
        let note = format!(
            "INSERT INTO shardwright_sys.provisional (gid, table_bits) VALUES (X'{gid}', {table_bits})"
        );
        self.plan_as_committer(Section::Request, &[&note], Some(STOP_UNDO_LOGGING));
        self.put_query(b"COMMIT").await
    }

    /// Plans the end of undo logging, so that the connection can serve another session.
    pub(super) fn plan_stop_undo_logging(&mut self) {
        let sql = format!("SET {STOP_UNDO_LOGGING}");
        self.plan(Section::Request, &sql, Effect::Done);
    }
}
