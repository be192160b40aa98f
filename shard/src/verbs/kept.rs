//! Branches whose changes can be undone after they have committed: the shard keeps images of the rows that
//! change while the connection has the transaction's number (`txn::undo`).

use super::transaction::Begun;
use crate::conn::{Effect, Section, ServerConn};
use crate::error::ShardError;
use crate::verbs::transaction::{Begin, NextTransaction};
use std::rc::Rc;

/// The assignment that ends the keeping of images.
const KEEP_NO_MORE: &str = "@shardwright_gid = NULL";

/// How a branch that is not the home of its transaction can wait for the others.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BranchName {
    /// It is prepared, under this name as XA statements take it.
    Xa(Rc<str>),
    /// It commits, and can be undone: the transaction's number, hexadecimal digits.
    Kept(Rc<str>),
}

impl ServerConn {
    /// Plans the beginning of a branch that waits for the others before it stays.
    pub fn plan_named_branch(
        &mut self,
        name: &BranchName,
        next: Option<&NextTransaction>,
        begin: Begin,
        savepoints: &[String],
    ) {
        match name {
            BranchName::Xa(xid) => self.plan_branch(xid, next, begin, savepoints),
            BranchName::Kept(gid) => self.plan_kept_branch(gid, next, begin, savepoints),
        }
    }

    /// Plans the beginning of a branch whose changes are kept under `gid` (hexadecimal digits).
    fn plan_kept_branch(
        &mut self,
        gid: &Rc<str>,
        next: Option<&NextTransaction>,
        begin: Begin,
        savepoints: &[String],
    ) {
        self.plan_transaction(next, Some(begin), savepoints);
        self.plan_to_keep(gid.clone(), false);
    }

    fn plan_to_keep(&mut self, gid: Rc<str>, amounts: bool) {
        // Whatever the connection's last transaction did; what is planned next counts from here.
        self.amounts = amounts;
        let relative = u8::from(amounts);
        let keep = format!("SET @shardwright_gid = X'{gid}', @shardwright_relative = {relative}");
        self.plan(Section::Transaction, &keep, Effect::Kept(gid));
    }

    /// Plans that the next changes are noted as such by an amount, or not any more.
    pub fn plan_amounts(&mut self, amounts: bool) {
        if self.amounts == amounts {
            return;
        }
        // Each statement of a packet costs its server a send of its own.
        match self.unplan_kept(Section::Transaction) {
            Some(gid) => self.plan_to_keep(gid, amounts),
            None => {
                let sql = format!("SET @shardwright_relative = {}", u8::from(amounts));
                self.plan(Section::Request, &sql, Effect::Amounts(amounts));
            }
        }
    }

    /// Numbers of transactions whose part here is committed and may be undone, as hexadecimal digits.
    pub async fn provisional_branches(&mut self) -> Result<Vec<String>, ShardError> {
        let sql = "SELECT LOWER(HEX(gid)) FROM shardwright_sys.provisional";
        let rows = self.run(sql).await?.text_rows();
        let rows = rows.map_err(|e| self.broken(e))?;
        Ok(rows.into_iter().flatten().collect())
    }

    /// True if the shard keeps images of what changes on it.
    pub fn is_kept(&self) -> bool {
        matches!(self.begun, Begun::Kept(_))
    }

    /// True if its part of a transaction is committed already, and undone if the others do not follow.
    pub(crate) fn is_provisional(&self) -> bool {
        matches!(self.begun, Begun::Provisional)
    }

    /// It is decided what becomes of what was committed: the connection has nothing more to do with it.
    pub fn leave_provisional(&mut self) {
        if self.is_provisional() {
            self.begun = Begun::Plainly;
        }
    }

    /// Queues a COMMIT that leaves word that it may be undone.
    pub(super) async fn put_provisional_commit(&mut self, gid: &str) -> Result<(), ShardError> {
        let note = format!("INSERT INTO shardwright_sys.provisional (gid) VALUES (X'{gid}')");
        self.plan_as_committer(Section::Request, &note, Some(KEEP_NO_MORE));
        self.put_query(b"COMMIT").await
    }

    /// Plans that what comes later is not kept: the connection may serve somebody else then.
    pub(super) fn plan_to_keep_no_more(&mut self) {
        let sql = format!("SET {KEEP_NO_MORE}");
        self.plan(Section::Request, &sql, Effect::Done);
    }
}
