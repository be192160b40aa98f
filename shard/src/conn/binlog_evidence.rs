//! Evidence that a commit was logged. After a failed rotation, MariaDB closes its binlog and goes on
//! committing; only the GTID is then missing from its responses. MySQL aborts instead, because the failover
//! leader keeps its `binlog_error_action` at `ABORT_SERVER`.

use super::{ServerConn, ServerResponse};
use crate::error::ShardError;
use crate::semi_sync::BINLOG_CHECK;
use wire::caps::SERVER_SESSION_STATE_CHANGED;
use wire::reply::OkPacket;

/// What the last response has said about a GTID.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum GtidReport {
    #[default]
    Absent,
    /// The end of a result set has no room for it. The server adds it to its next report.
    Postponed,
    Present,
}

/// Whether a connection's commit needs a GTID, and has got one.
#[derive(Debug, Default)]
pub(super) struct BinlogEvidence {
    has_open_changes: bool,
    /// The last response has ended a transaction that changed rows.
    has_ended_changes: bool,
    report: GtidReport,
    /// The next reported GTID may be that of an earlier statement.
    has_postponed_report: bool,
}

impl ServerConn {
    /// Records that the statement whose response was just read has changed rows, or may have.
    pub fn note_changed_rows(&mut self) {
        self.binlog_evidence.has_open_changes = self.in_transaction;
        self.binlog_evidence.has_ended_changes = !self.in_transaction;
    }

    /// Like [`Self::note_changed_rows`], for a procedure. Its GTID may be that of any of its commits.
    pub fn note_unknown_commits(&mut self) {
        self.note_changed_rows();
        self.note_commit_of_changes();
        if self.binlog_evidence.report == GtidReport::Present {
            self.binlog_evidence.report = GtidReport::Absent;
        }
    }

    /// Like [`Self::run`], for a statement that must reach the binlog even if it affects no row, as DDL must.
    pub async fn run_logged(&mut self, sql: &str) -> Result<ServerResponse, ShardError> {
        self.expect_logged_commit();
        self.run(sql).await
    }

    /// Records that the last response has committed or prepared changes.
    pub(crate) fn note_commit_of_changes(&mut self) {
        self.binlog_evidence.has_ended_changes = true;
    }

    /// Records that the next request may write, whatever its response counts.
    pub fn expect_logged_commit(&mut self) {
        self.binlog_evidence.has_open_changes = true;
    }

    /// Records the OK of an internal statement. Outside a transaction, most fill temporary tables.
    pub(crate) fn note_internal_ok(&mut self, ok: &OkPacket) {
        self.binlog_evidence.has_open_changes |= self.in_transaction && ok.affected_rows > 0;
    }

    pub(super) fn note_gtid(&mut self, status: u16, state: &[u8]) {
        let evidence = &mut self.binlog_evidence;
        evidence.has_ended_changes =
            !self.in_transaction && std::mem::take(&mut evidence.has_open_changes);
        evidence.report = match state {
            [] if status & SERVER_SESSION_STATE_CHANGED != 0 => GtidReport::Postponed,
            _ if wire::session_state::has_gtid(state) && !evidence.has_postponed_report => {
                GtidReport::Present
            }
            _ => GtidReport::Absent,
        };
        if !state.is_empty() {
            evidence.has_postponed_report = false;
        } else if evidence.report == GtidReport::Postponed && !self.in_transaction {
            evidence.has_postponed_report = true;
        }
    }

    /// Returns true if the last response reports a commit of changes, but no GTID. That is no proof of a
    /// fault: changes of temporary tables have none either.
    pub(super) fn lacks_gtid(&self) -> bool {
        self.tracks_all_variables
            && self.binlog_evidence.has_ended_changes
            && self.binlog_evidence.report != GtidReport::Present
    }

    /// Makes up for a missing GTID in one round trip, where this connection can. Otherwise it stays missing.
    pub(super) async fn fetch_binlog_evidence(&mut self) -> Result<(), ShardError> {
        if !self.lacks_gtid() {
            return Ok(());
        }
        let requested_at = self.requested_at;
        if self.binlog_evidence.report == GtidReport::Absent {
            self.check_binlog().await?;
        } else if !self.state_changed {
            // Other session changes would come with the GTID, and be lost.
            self.binlog_evidence.has_postponed_report = false;
            self.ignoring_state_changes(Self::unreported_changes)
                .await?;
            self.note_changed_rows();
        }
        self.requested_at = requested_at;
        Ok(())
    }

    async fn check_binlog(&mut self) -> Result<(), ShardError> {
        match self.run_internal(BINLOG_CHECK).await {
            Ok(_) => self.binlog_evidence.has_ended_changes = false,
            // The shared check, with the management account, tells a closed binlog from other errors.
            Err(ShardError::Server { .. }) => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }
}
