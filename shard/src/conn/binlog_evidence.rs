//! Evidence that a commit was logged. After a failed rotation, MariaDB closes its binlog and goes on
//! committing; only the GTID is then missing from its responses. MySQL aborts instead, because the failover
//! leader keeps its `binlog_error_action` at `ABORT_SERVER`.

use super::ServerConn;
use crate::error::ShardError;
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
}

impl ServerConn {
    /// Records that the statement whose response was just read has changed rows, or may have.
    pub fn note_changed_rows(&mut self) {
        self.binlog_evidence.has_open_changes = self.in_transaction;
        self.binlog_evidence.has_ended_changes = !self.in_transaction;
    }

    /// Records that the last response has committed or prepared changes.
    pub(crate) fn note_commit_of_changes(&mut self) {
        self.binlog_evidence.has_ended_changes = true;
    }

    /// Records that the next request writes a row of its own before it commits.
    pub(crate) fn expect_logged_commit(&mut self) {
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
            _ if wire::session_state::has_gtid(state) => GtidReport::Present,
            _ => GtidReport::Absent,
        };
    }

    /// Returns true if the last response reports a commit of changes, but no GTID. That is no proof of a
    /// fault: changes of temporary tables have none either.
    pub(super) fn lacks_gtid(&self) -> bool {
        self.tracks_all_variables
            && self.binlog_evidence.has_ended_changes
            && self.binlog_evidence.report != GtidReport::Present
    }

    /// Asks for a GTID that the last response had no room for, unless other changes would come with it.
    pub(super) async fn fetch_postponed_gtid(&mut self) -> Result<(), ShardError> {
        if self.lacks_gtid()
            && self.binlog_evidence.report == GtidReport::Postponed
            && !self.state_changed
        {
            let requested_at = self.requested_at;
            self.ignoring_state_changes(Self::unreported_changes)
                .await?;
            self.requested_at = requested_at;
            self.note_changed_rows();
        }
        Ok(())
    }
}
