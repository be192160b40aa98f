//! Transactions: how one begins, and that it ends.

use crate::conn::{Effect, Section, ServerConn};
use crate::error::ShardError;
use std::rc::Rc;
use wire::caps::SERVER_STATUS_IN_TRANS;
use wire::framer::Expect;
use wire::reply::ErrPacket;

/// How the transaction on a connection was begun, which decides how it ends.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) enum Begun {
    /// By START TRANSACTION, or by the server itself.
    #[default]
    Plainly,
    /// Under LOCK TABLES, by turning autocommit off; it ends when that is turned on again.
    UnderLocks,
    /// By XA START, under this name.
    Xa(Rc<str>),
    /// The same, and it is prepared: nothing but its end may follow.
    Prepared(Rc<str>),
    /// By START TRANSACTION, and its changes are kept under this number.
    Kept(Rc<str>),
    /// The same, and it has committed: whether that stays is decided elsewhere.
    Provisional,
}

impl Begun {
    pub(crate) fn is_xa(&self) -> bool {
        matches!(self, Begun::Xa(_) | Begun::Prepared(_))
    }

    /// True if it can commit or be undone after the others have said that they can.
    pub(crate) fn is_of_several(&self) -> bool {
        !matches!(self, Begun::Plainly | Begun::UnderLocks)
    }
}

/// How a transaction begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Begin {
    /// WITH CONSISTENT SNAPSHOT.
    pub snapshot: bool,
    /// READ ONLY or READ WRITE, if one was asked for.
    pub read_only: Option<bool>,
}

impl Begin {
    fn sql(self) -> &'static str {
        match (self.snapshot, self.read_only) {
            (false, None) => "START TRANSACTION",
            (false, Some(true)) => "START TRANSACTION READ ONLY",
            (false, Some(false)) => "START TRANSACTION READ WRITE",
            (true, None) => "START TRANSACTION WITH CONSISTENT SNAPSHOT",
            (true, Some(true)) => "START TRANSACTION WITH CONSISTENT SNAPSHOT, READ ONLY",
            (true, Some(false)) => "START TRANSACTION WITH CONSISTENT SNAPSHOT, READ WRITE",
        }
    }
}

/// What SET TRANSACTION says of the next transaction.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct NextTransaction {
    /// The isolation level, in words.
    pub isolation: Option<String>,
    /// READ ONLY or READ WRITE.
    pub read_only: Option<bool>,
}

impl NextTransaction {
    fn sql(&self) -> String {
        let isolation = self.isolation.as_ref();
        let isolation = isolation.map(|l| format!("ISOLATION LEVEL {l}"));
        let access = self
            .read_only
            .map(|ro| if ro { "READ ONLY" } else { "READ WRITE" });
        let parts: Vec<_> = isolation
            .into_iter()
            .chain(access.map(str::to_string))
            .collect();
        format!("SET TRANSACTION {}", parts.join(", "))
    }
}

impl ServerConn {
    /// Ends what SET TRANSACTION has said of the next transaction; none must be open.
    pub async fn forget_next_transaction(&mut self) -> Result<(), ShardError> {
        self.run_own("COMMIT").await.map(drop)
    }

    /// The server's error if a table, by its quoted name, may not be changed now: in a READ ONLY transaction.
    pub async fn check_writable(&mut self, table: &str) -> Result<(), ShardError> {
        self.run(&format!("DELETE FROM {table} WHERE 1 = 0"))
            .await
            .map(drop)
    }

    /// Plans the beginning of a transaction: what it is like, that it begins, and its savepoints so far.
    /// Without `begin` the next statement is a transaction of its own.
    pub fn plan_transaction(
        &mut self,
        next: Option<&NextTransaction>,
        begin: Option<Begin>,
        savepoints: &[String],
    ) {
        self.unplan(Section::Transaction);
        if let Some(next) = next {
            self.plan(Section::Transaction, &next.sql(), Effect::Done);
        }
        let Some(begin) = begin else {
            return;
        };
        self.plan(Section::Transaction, begin.sql(), Effect::Done);
        for name in savepoints {
            self.plan_transaction_savepoint(name);
        }
    }

    /// Plans the beginning of a transaction that leaves LOCK TABLES alone, which START TRANSACTION does not:
    /// with autocommit off, if it is on, a server begins one by itself.
    pub fn plan_transaction_under_locks(&mut self, autocommit: bool, savepoints: &[String]) {
        self.unplan(Section::Transaction);
        if autocommit {
            self.plan(Section::Transaction, "SET autocommit=0", Effect::Done);
            self.begun = Begun::UnderLocks;
        }
        for name in savepoints {
            self.plan_transaction_savepoint(name);
        }
    }

    /// A transaction was begun by turning autocommit off, and must be ended by turning it on again.
    pub fn begun_under_locks(&self) -> bool {
        self.begun == Begun::UnderLocks
    }

    /// A transaction is prepared here, and has not ended.
    pub fn has_prepared_branch(&self) -> bool {
        matches!(self.begun, Begun::Prepared(_))
    }

    /// Sends COMMIT without waiting for the answer, so that several servers work on theirs at once.
    pub async fn send_commit(&mut self) -> Result<(), ShardError> {
        self.unplan_all();
        self.put_commit().await?;
        self.flush().await
    }

    /// Queues COMMIT behind what is planned.
    pub(super) async fn put_commit(&mut self) -> Result<(), ShardError> {
        match self.begun.clone() {
            Begun::Plainly => self.put_query(b"COMMIT").await,
            Begun::UnderLocks => {
                self.begun = Begun::Plainly;
                // It commits.
                self.put_query(b"SET autocommit=1").await
            }
            Begun::Xa(xid) => {
                self.plan(Section::Transaction, &format!("XA END {xid}"), Effect::Done);
                let commit = format!("XA COMMIT {xid} ONE PHASE");
                self.put_query(commit.as_bytes()).await
            }
            Begun::Prepared(xid) => self.put_query(format!("XA COMMIT {xid}").as_bytes()).await,
            Begun::Kept(_) => {
                self.plan_to_keep_no_more();
                self.put_query(b"COMMIT").await
            }
            Begun::Provisional => self.put_query(b"DO 0").await,
        }
    }

    /// The answer to COMMIT: done, or the server's refusal. Without an answer nobody knows.
    pub async fn committed(&mut self) -> Result<Result<(), ErrPacket>, ShardError> {
        let limit = self.timeouts().commit();
        let answer = self.answer_within(Expect::Result, Some(limit)).await?;
        let done = answer.err.map_or(Ok(()), Err);
        if std::mem::take(&mut self.begun).is_xa() && done.is_err() {
            // What is left of the branch is the server's to end.
            self.dirty = true;
        }
        Ok(done)
    }

    /// Rolls the transaction back.
    pub async fn rollback(&mut self) -> Result<(), ShardError> {
        self.send_rollback().await?;
        self.rolled_back().await
    }

    /// Sends ROLLBACK without waiting for the answer.
    pub async fn send_rollback(&mut self) -> Result<(), ShardError> {
        self.unplan_all();
        match self.begun.clone() {
            Begun::Plainly => self.put_query(b"ROLLBACK").await?,
            Begun::UnderLocks => {
                self.begun = Begun::Plainly;
                self.plan(Section::Transaction, "ROLLBACK", Effect::Done);
                self.put_query(b"SET autocommit=1").await?;
            }
            Begun::Xa(xid) | Begun::Prepared(xid) => {
                // After a deadlock the server has ended it already, but for this.
                if matches!(self.begun, Begun::Xa(_)) && self.in_transaction {
                    self.plan(Section::Transaction, &format!("XA END {xid}"), Effect::Done);
                }
                let rollback = format!("XA ROLLBACK {xid}");
                self.put_query(rollback.as_bytes()).await?;
            }
            Begun::Kept(_) => {
                self.plan_to_keep_no_more();
                self.put_query(b"ROLLBACK").await?;
            }
            // Recovery undoes it.
            Begun::Provisional => self.put_query(b"DO 0").await?,
        }
        self.flush().await
    }

    /// The answer to ROLLBACK.
    pub async fn rolled_back(&mut self) -> Result<(), ShardError> {
        let limit = self.timeouts().own();
        let answer = self.answer_within(Expect::Result, Some(limit)).await?;
        self.unless_refused(answer)?;
        self.begun = Begun::Plainly;
        Ok(())
    }

    /// Asks whether a transaction is open: an ERR packet does not say.
    pub async fn is_transaction_open(&mut self) -> Result<bool, ShardError> {
        self.unplan_all();
        let answer = self.run_own("DO 0").await?;
        Ok(answer.status & SERVER_STATUS_IN_TRANS != 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn set_transaction_in_words() {
        let next = NextTransaction {
            isolation: Some("READ COMMITTED".to_string()),
            read_only: Some(true),
        };
        let sql = "SET TRANSACTION ISOLATION LEVEL READ COMMITTED, READ ONLY";
        assert_eq!(next.sql(), sql);
    }
}
