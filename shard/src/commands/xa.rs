//! Branches of distributed transactions: XA statements and the coordinator's commit decision.

use super::stream_markers::{CommitMarkers, kind};
use super::transaction::TransactionKind;
use super::undo_log::LIST_PROVISIONAL;
use crate::commands::transaction::{Begin, NextTransaction};
use crate::conn::{Effect, Section, ServerConn, ServerResponse};
use crate::decision::Decision;
use crate::error::ShardError;
use catalog::Capability;
use errors::number::{
    ER_DUP_ENTRY, ER_SPECIFIC_ACCESS_DENIED_ERROR, ER_XA_RBROLLBACK, ER_XAER_NOTA,
};
use std::rc::Rc;
use wire::framer::Expect;
use wire::reply::ErrPacket;

/// The role that writes commit decisions. Client accounts hold it but leave it inactive, so they cannot see
/// `shardwright_sys` outside a commit.
pub(crate) const COMMIT_ROLE: &str = "shardwright_commit";
/// A write without effect. Once it is acknowledged, a replica has all earlier commits. No transaction has
/// this id, and the record is purged as early as a commit record.
pub(crate) const BARRIER_WRITE: &str = "INSERT INTO shardwright_sys.branch (gid, state, decided) \
    VALUES (CONCAT(X'00000000000000', LEFT(UNHEX(SHA2(UUID(), 256)), 9)), 'aborted', SYSDATE())";

/// A row of XA RECOVER: formatID, gtrid length, and the concatenated gtrid and bqual.
pub type PreparedBranch = [String; 3];

/// The branches on a server that await a commit decision, or their cleanup after it.
pub struct UnfinishedBranches {
    /// The prepared XA branches.
    pub prepared: Vec<PreparedBranch>,
    /// The hexadecimal ids of transactions with a provisional commit.
    pub provisional: Vec<String>,
}

impl ServerConn {
    /// Returns true if the transaction was started as a branch that can be prepared.
    pub fn is_branch(&self) -> bool {
        self.begun.is_distributed()
    }

    /// Plans the start of an XA branch. `xid` is in the syntax of XA statements.
    pub fn plan_branch(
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
        let is_native = self.has(Capability::NativeSql);
        let snapshot = if begin.snapshot && !is_native {
            " WITH CONSISTENT SNAPSHOT"
        } else {
            ""
        };
        let start = format!("XA START {xid}{snapshot}");
        self.plan(Section::Transaction, &start, Effect::Branch(xid.clone()));
        if begin.snapshot {
            self.plan_snapshot();
        }
        for name in savepoints {
            self.plan_transaction_savepoint(name);
        }
    }

    /// Plans a read that starts the snapshot of the open or planned transaction. Other engines than MySQL
    /// and MariaDB start it with the transaction's first statement.
    pub fn plan_snapshot(&mut self) {
        if !self.has(Capability::NativeSql) {
            return;
        }
        // The first plain SELECT creates the snapshot; DO and SET would lock what they read. The session's
        // max_join_size and sql_select_limit must not prevent the read.
        let read = "/*M! SET STATEMENT sql_big_selects = 1 FOR */ \
                    SELECT /*+ SET_VAR(sql_big_selects = 1) */ COUNT(*) FROM shardwright_sys.snapshot \
                    LIMIT 1 INTO @shardwright_snapshot";
        self.plan_as_committer(Section::Transaction, &[read], None);
        self.plan_use_after_role();
    }

    /// Plans statements on the system tables under the commit role, followed by the optional assignment
    /// `then`, which only MariaDB accepts in that position.
    pub(super) fn plan_as_committer(
        &mut self,
        section: Section,
        statements: &[&str],
        then: Option<&str>,
    ) {
        if self.has_roles {
            self.plan(section, &format!("SET ROLE {COMMIT_ROLE}"), Effect::Done);
        }
        for sql in statements {
            self.plan(section, sql, Effect::Done);
        }
        let off = self.has_roles.then_some("ROLE NONE");
        let trailing: Vec<&str> = off.into_iter().chain(then).collect();
        if !trailing.is_empty() {
            let effect = if self.has_roles && self.loses_privileges_with_role() {
                Effect::PrivilegesLost
            } else {
                Effect::Role(None)
            };
            self.plan(section, &format!("SET {}", trailing.join(", ")), effect);
        }
    }

    /// Sends the statements that prepare the branch, without waiting for the response. A provisional
    /// commit records `table_bits`, the set of changed tables.
    pub async fn send_prepare(
        &mut self,
        table_bits: u64,
        markers: Option<&CommitMarkers>,
    ) -> Result<(), ShardError> {
        // The branch's first write was never sent, so it has no changes.
        let is_unwritten = self.has_planned_name();
        self.unplan_all();
        if let Some(markers) = markers {
            if self.begun.is_xa() && !self.has_logged_change {
                let marker = self.marker_statement(kind::PLACEHOLDER, markers);
                self.plan_as_committer(Section::Transaction, &[&marker], None);
            } else if self.is_branch() && self.write_step != Some(markers.last_step) {
                self.plan_step_end();
            }
        }
        match self.begun.clone() {
            TransactionKind::Xa(xid) => {
                self.plan(Section::Transaction, &format!("XA END {xid}"), Effect::Done);
                let prepare = format!("XA PREPARE {xid}");
                self.put_query(prepare.as_bytes()).await?;
            }
            TransactionKind::UndoLogged(gid) => {
                self.put_provisional_commit(&gid, table_bits).await?
            }
            // This transaction cannot be prepared, so the commit must not rely on it.
            _ if self.in_transaction && !is_unwritten => {
                return Err(self.broken(
                    "cannot prepare a transaction branch that \
                has no id",
                ));
            }
            // No write has been sent to this shard yet.
            _ => self.put_query(b"DO 0").await?,
        }
        self.flush().await
    }

    /// Waits for the response to [`Self::send_prepare`].
    pub async fn prepared(&mut self) -> Result<(), ShardError> {
        let limit = self.timeouts().commit().after(self.transaction_work);
        let response = self
            .read_response_within(Expect::Result, Some(limit))
            .await?;
        self.check_response(response)?;
        self.note_commit_of_changes();
        self.confirm_commit().await?;
        self.begun = match std::mem::take(&mut self.begun) {
            TransactionKind::Xa(xid) => TransactionKind::Prepared(xid),
            TransactionKind::UndoLogged(_) => {
                self.has_characteristics = false;
                TransactionKind::Local
            }
            other => other,
        };
        Ok(())
    }

    /// Sends COMMIT together with the commit decision for `gid` (hexadecimal), so that both take effect
    /// atomically. If a decision already exists, nothing commits.
    pub async fn send_decision(
        &mut self,
        gid: &str,
        markers: Option<&CommitMarkers>,
    ) -> Result<(), ShardError> {
        // An unused branch needs its prefixes: it still has the settings of the connection's last session,
        // and would commit decision and marker separately without START TRANSACTION.
        if self.in_transaction {
            self.unplan_all();
        }
        let decision = self.decision_statement(gid, Decision::Committed);
        if let Some(markers) = markers {
            let marker = self.marker_statement(kind::DECISION, markers);
            self.plan_as_committer(Section::Request, &[&decision, &marker], None);
        } else if self.has(Capability::NativeSql) {
            self.plan_as_committer(Section::Request, &[&decision], None);
        } else {
            self.plan_statement(&decision);
        }
        self.put_commit().await?;
        self.expect_logged_commit();
        self.flush().await
    }

    /// Records an abort decision unless the coordinator has already decided. Returns the decision in effect.
    /// Waits for an in-flight COMMIT.
    pub async fn abort_unless_committed(&mut self, gid: &str) -> Result<Decision, ShardError> {
        match self
            .run_internal_write(&self.decision_statement(gid, Decision::Aborted))
            .await
        {
            Ok(_) => Ok(Decision::Aborted),
            Err(ShardError::Server { err, .. }) if err.code == ER_DUP_ENTRY => {
                let decided = self.decision(gid).await?;
                if self.term.is_marked() {
                    // KILL makes a commit visible that no replica has, and a failover would lose it.
                    self.run_internal_write(BARRIER_WRITE).await?;
                }
                decided.ok_or_else(|| self.broken("a commit decision record disappeared"))
            }
            Err(e) => Err(e),
        }
    }

    /// Reads the recorded decision on a transaction; `None` if there is none.
    pub async fn decision(&mut self, gid: &str) -> Result<Option<Decision>, ShardError> {
        let sql =
            format!("SELECT state = 'committed' FROM shardwright_sys.branch WHERE gid = X'{gid}'");
        let committed = self.run_internal(&sql).await?.number();
        Ok(committed.map(|flag| match flag {
            1 => Decision::Committed,
            _ => Decision::Aborted,
        }))
    }

    /// Lists all prepared XA branches on the server.
    pub async fn prepared_branches(&mut self) -> Result<Vec<PreparedBranch>, ShardError> {
        let response = self.run_internal("XA RECOVER").await?;
        self.decode_prepared(&response)
    }

    /// Lists the prepared and the provisional branches in one round trip. The caller bounds the wait.
    pub async fn unfinished_branches(&mut self) -> Result<UnfinishedBranches, ShardError> {
        if !self.has(Capability::UndoLog) {
            return Ok(UnfinishedBranches {
                prepared: self.prepared_branches().await?,
                provisional: Vec::new(),
            });
        }
        self.put_query(b"XA RECOVER").await?;
        self.put_query(LIST_PROVISIONAL.as_bytes()).await?;
        let prepared = self.read_result().await;
        // The second response is pending, so a failure or cancellation must prevent reuse.
        self.dirty = true;
        let prepared = self.decode_prepared(&prepared?)?;
        let rows = self.read_result().await?.text_rows();
        Ok(UnfinishedBranches {
            prepared,
            provisional: rows.map_err(|e| self.broken(e))?.concat(),
        })
    }

    fn decode_prepared(
        &mut self,
        response: &ServerResponse,
    ) -> Result<Vec<PreparedBranch>, ShardError> {
        let rows = response.text_rows().map_err(|e| self.broken(e))?;
        let read = |row: Vec<String>| {
            let [format, first, _, data] = <[String; 4]>::try_from(row).ok()?;
            Some([format, first, data])
        };
        Ok(rows.into_iter().filter_map(read).collect())
    }

    /// Commits or rolls back a prepared branch whose connection is gone. Returns false if its connection is
    /// still open or the branch has already been resolved.
    pub async fn end_prepared(
        &mut self,
        xid: &str,
        decision: Decision,
    ) -> Result<bool, ShardError> {
        let verb = match decision {
            Decision::Committed => "COMMIT",
            Decision::Aborted => "ROLLBACK",
        };
        let ended = |err: &ErrPacket| match err.code {
            ER_XAER_NOTA => Some(false),
            // The branch was rolled back because it changed nothing.
            ER_XA_RBROLLBACK => Some(true),
            _ => None,
        };
        match self.run_internal_write(&format!("XA {verb} {xid}")).await {
            Ok(_) => Ok(true),
            Err(ShardError::Server { shard, err }) => {
                ended(&err).ok_or(ShardError::Server { shard, err })
            }
            Err(e) => Err(e),
        }
    }

    /// Returns true if InnoDB has a transaction without a connection that is older than `age_s` seconds,
    /// whether or not XA RECOVER lists it. Returns false if the account lacks PROCESS.
    pub async fn has_detached_transaction(&mut self, age_s: u64) -> Result<bool, ShardError> {
        if !self.has(Capability::InnoDb) {
            return Ok(false);
        }
        // The table uses the server's system time zone, regardless of the session's.
        let sql = format!(
            "SELECT COUNT(*) FROM information_schema.INNODB_TRX WHERE trx_mysql_thread_id = 0 \
             AND trx_started < CONVERT_TZ(UTC_TIMESTAMP() - INTERVAL {age_s} SECOND, '+00:00', 'SYSTEM')"
        );
        match self.run_internal(&sql).await {
            Err(ShardError::Server { err, .. }) if err.code == ER_SPECIFIC_ACCESS_DENIED_ERROR => {
                Ok(false)
            }
            response => Ok(response?.number() != Some(0)),
        }
    }

    /// Returns the server's Unix time in seconds, the clock that timestamps decisions.
    pub async fn clock_s(&mut self) -> Result<u64, ShardError> {
        let now = self.run_internal("SELECT UNIX_TIMESTAMP()").await?.number();
        now.ok_or_else(|| self.broken("UNIX_TIMESTAMP() is not a number"))
    }

    /// Deletes up to `max` decisions with a gid below `before` that were made before server time `decided_s`,
    /// and returns the count. A gid encodes when the transaction became distributed, which can be long before
    /// its decision.
    pub async fn forget_decisions(
        &mut self,
        before: &str,
        decision: Decision,
        decided_s: u64,
        max: u32,
    ) -> Result<u64, ShardError> {
        let state = decision.state();
        let sql = format!(
            "DELETE FROM shardwright_sys.branch WHERE gid < X'{before}' AND state = '{state}' \
             AND UNIX_TIMESTAMP(decided) < {decided_s} ORDER BY gid LIMIT {max}"
        );
        let response = self.run_internal(&sql).await?;
        Ok(response.ok.map_or(0, |ok| ok.affected_rows))
    }

    fn decision_statement(&self, gid: &str, decision: Decision) -> String {
        let state = decision.state();
        if !self.has(Capability::NativeSql) {
            // The adapter's own statement needs no privilege, and no session setting affects it.
            return format!("XA DECIDE '{gid}', '{state}'");
        }
        // Use SYSDATE(), because the client can override NOW().
        format!(
            "INSERT INTO shardwright_sys.branch (gid, state, decided) \
             VALUES (X'{gid}', '{state}', SYSDATE())"
        )
    }
}
