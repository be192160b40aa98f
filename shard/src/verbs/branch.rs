//! Branches of transactions over several shards: XA, and the decision that home commits with.

use super::transaction::Begun;
use crate::conn::{Effect, Section, ServerConn};
use crate::error::ShardError;
use crate::verbs::transaction::{Begin, NextTransaction};
use std::rc::Rc;
use wire::framer::Expect;
use wire::reply::ErrPacket;

/// The role that writes decisions. Clients' accounts have it, but not switched on: between two commits they
/// see nothing of `shardwright_sys`.
pub(crate) const COMMIT_ROLE: &str = "shardwright_commit";
/// ER_DUP_ENTRY.
const DUPLICATE: u16 = 1062;
/// ER_SPECIFIC_ACCESS_DENIED_ERROR.
const NO_PRIVILEGE: u16 = 1227;
/// XAER_NOTA.
const UNKNOWN_XID: u16 = 1397;
/// XA_RBROLLBACK: it is rolled back, as it had changed nothing.
const ROLLED_BACK: u16 = 1402;

/// A row of XA RECOVER: formatID, length of the first part of the name, both parts.
pub type PreparedBranch = [String; 3];

impl ServerConn {
    /// True if its transaction was begun so that it can be prepared.
    pub fn is_branch(&self) -> bool {
        self.begun.is_of_several()
    }

    /// Plans the beginning of a branch that can be prepared. `xid` is its name as XA statements take it.
    pub(super) fn plan_branch(
        &mut self,
        xid: &Rc<str>,
        next: Option<&NextTransaction>,
        begin: Begin,
        savepoints: &[String],
    ) {
        let mut next = next.cloned().unwrap_or_default();
        next.read_only = begin.read_only.or(next.read_only);
        let next = Some(next).filter(|n| *n != NextTransaction::default());
        self.plan_transaction(next.as_ref(), None, &[]);
        let start = format!("XA START {xid}");
        self.plan(Section::Transaction, &start, Effect::Branch(xid.clone()));
        if begin.snapshot {
            // The first plain SELECT makes it; DO and SET would lock what they read.
            // The session's max_join_size and sql_select_limit must not keep it from reading.
            let read = "/*M! SET STATEMENT sql_big_selects = 1 FOR */ \
                        SELECT /*+ SET_VAR(sql_big_selects = 1) */ COUNT(*) FROM shardwright_sys.snapshot \
                        LIMIT 1 INTO @shardwright_snapshot";
            self.plan_as_committer(Section::Transaction, read, None);
            self.plan_use_after_role();
        }
        for name in savepoints {
            self.plan_transaction_savepoint(name);
        }
    }

    /// Plans a statement on the proxy's own tables, and `then` an assignment, which only MariaDB takes there.
    pub(super) fn plan_as_committer(&mut self, section: Section, sql: &str, then: Option<&str>) {
        if self.has_roles {
            self.plan(section, &format!("SET ROLE {COMMIT_ROLE}"), Effect::Done);
        }
        self.plan(section, sql, Effect::Done);
        let off = self.has_roles.then_some("ROLE NONE");
        let behind: Vec<&str> = off.into_iter().chain(then).collect();
        if !behind.is_empty() {
            let effect = if self.has_roles && self.loses_privileges_with_role() {
                Effect::PrivilegesLost
            } else {
                Effect::Done
            };
            self.plan(section, &format!("SET {}", behind.join(", ")), effect);
        }
    }

    /// Sends what prepares the branch, without waiting for the answer.
    pub async fn send_prepare(&mut self) -> Result<(), ShardError> {
        self.unplan_all();
        match self.begun.clone() {
            Begun::Xa(xid) => {
                self.plan(Section::Transaction, &format!("XA END {xid}"), Effect::Done);
                let prepare = format!("XA PREPARE {xid}");
                self.put_query(prepare.as_bytes()).await?;
            }
            Begun::Kept(gid) => self.put_provisional_commit(&gid).await?,
            // It cannot be prepared, and nobody may count on it.
            _ if self.in_transaction => return Err(self.broken("a branch without a name")),
            // Nothing was sent there yet.
            _ => self.put_query(b"DO 0").await?,
        }
        self.flush().await
    }

    /// The answer to it.
    pub async fn prepared(&mut self) -> Result<(), ShardError> {
        let limit = self.timeouts().commit();
        let answer = self.answer_within(Expect::Result, Some(limit)).await?;
        self.unless_refused(answer)?;
        self.begun = match std::mem::take(&mut self.begun) {
            Begun::Xa(xid) => Begun::Prepared(xid),
            Begun::Kept(_) => Begun::Provisional,
            other => other,
        };
        Ok(())
    }

    /// Sends COMMIT together with the decision of transaction `gid` (hexadecimal digits): either both are
    /// there or none is. If the decision is taken already, nothing commits.
    pub async fn send_decision(&mut self, gid: &str) -> Result<(), ShardError> {
        self.unplan_all();
        let decision = decision(gid, "committed");
        self.plan_as_committer(Section::Request, &decision, None);
        self.put_commit().await?;
        self.flush().await
    }

    /// Writes that the transaction is aborted, unless home has decided; true if it was committed. Waits for a
    /// COMMIT that is on its way.
    pub async fn abort_unless_committed(&mut self, gid: &str) -> Result<bool, ShardError> {
        match self.run_own(&decision(gid, "aborted")).await {
            Ok(_) => Ok(false),
            Err(ShardError::Server { err, .. }) if err.code == DUPLICATE => {
                let decided = self.decision(gid).await?;
                decided.ok_or_else(|| self.broken("a decision was there and is gone"))
            }
            Err(e) => Err(e),
        }
    }

    /// What the shard has decided of a transaction, if anything: true if it is committed.
    pub async fn decision(&mut self, gid: &str) -> Result<Option<bool>, ShardError> {
        let sql =
            format!("SELECT state = 'committed' FROM shardwright_sys.branch WHERE gid = X'{gid}'");
        Ok(self.run_own(&sql).await?.number().map(|n| n == 1))
    }

    /// All prepared branches of the server.
    pub async fn prepared_branches(&mut self) -> Result<Vec<PreparedBranch>, ShardError> {
        let rows = self.run_own("XA RECOVER").await?.text_rows();
        let rows = rows.map_err(|e| self.broken(e))?;
        let read = |row: Vec<String>| {
            let [format, first, _, data] = <[String; 4]>::try_from(row).ok()?;
            Some([format, first, data])
        };
        Ok(rows.into_iter().filter_map(read).collect())
    }

    /// Ends a prepared branch whose connection is gone. False if its connection is still there, or somebody
    /// else has ended it.
    pub async fn end_prepared(&mut self, xid: &str, commit: bool) -> Result<bool, ShardError> {
        let verb = if commit { "COMMIT" } else { "ROLLBACK" };
        let ended = |err: &ErrPacket| match err.code {
            UNKNOWN_XID => Some(false),
            ROLLED_BACK => Some(true),
            _ => None,
        };
        match self.run_own(&format!("XA {verb} {xid}")).await {
            Ok(_) => Ok(true),
            Err(ShardError::Server { shard, err }) => {
                ended(&err).ok_or(ShardError::Server { shard, err })
            }
            Err(e) => Err(e),
        }
    }

    /// True if InnoDB has a transaction without a connection that is older than `age_s`, whether XA RECOVER
    /// lists it or not. False if the account may not know (PROCESS).
    pub async fn has_detached_transaction(&mut self, age_s: u64) -> Result<bool, ShardError> {
        // The table is in the time zone of the server's system, whatever the session's is.
        let sql = format!(
            "SELECT COUNT(*) FROM information_schema.INNODB_TRX WHERE trx_mysql_thread_id = 0 \
             AND trx_started < CONVERT_TZ(UTC_TIMESTAMP() - INTERVAL {age_s} SECOND, '+00:00', 'SYSTEM')"
        );
        match self.run_own(&sql).await {
            Err(ShardError::Server { err, .. }) if err.code == NO_PRIVILEGE => Ok(false),
            answer => Ok(answer?.number() != Some(0)),
        }
    }

    /// The server's time in seconds since 1970, by which it dates decisions.
    pub async fn clock_s(&mut self) -> Result<u64, ShardError> {
        let now = self.run_own("SELECT UNIX_TIMESTAMP()").await?.number();
        now.ok_or_else(|| self.broken("its time is no number"))
    }

    /// Forgets decisions from before `decided_s` of its clock, of transactions with a smaller gid, at most
    /// `max`; how many. A gid says when the transaction began to use several shards, which can be long before
    /// its decision.
    pub async fn forget_decisions(
        &mut self,
        before: &str,
        (committed, decided_s): (bool, u64),
        max: u32,
    ) -> Result<u64, ShardError> {
        let state = if committed { "committed" } else { "aborted" };
        let sql = format!(
            "DELETE FROM shardwright_sys.branch WHERE gid < X'{before}' AND state = '{state}' \
             AND UNIX_TIMESTAMP(decided) < {decided_s} ORDER BY gid LIMIT {max}"
        );
        let answer = self.run_own(&sql).await?;
        Ok(answer.ok.map_or(0, |ok| ok.affected_rows))
    }
}

fn decision(gid: &str, state: &str) -> String {
    // NOW() is what the client has set it to.
    format!(
        "INSERT INTO shardwright_sys.branch (gid, state, decided) \
         VALUES (X'{gid}', '{state}', SYSDATE())"
    )
}
