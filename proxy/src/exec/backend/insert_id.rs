//! When LAST_INSERT_ID() is read from a connection after a statement.
//!
//! The OK packet should report the value of LAST_INSERT_ID(expression). MariaDB reports 0 if a trigger runs
//! after the call, and in mode `compensating` every table has triggers. The connection's value is still
//! right. It is preset to a marker, which tells afterwards whether the call was evaluated at all.

use super::relay::RelayEnd;
use super::request::Request;
use crate::exec::Run;
use crate::session::Session;
use router::StatementFlags;

/// A value that no application uses.
const NOT_EVALUATED: u64 = 0x7f5b_d1c3_9a64_e207;

/// Returns true if an insert id of 0 in the statement's OK packet has to be checked.
pub(crate) fn may_be_lost(flags: StatementFlags) -> bool {
    flags.reports_insert_id && !flags.reads_last_insert_id && !flags.stored_code
}

/// Returns the LAST_INSERT_ID() that a connection gets before the statement.
pub(crate) fn preset(flags: StatementFlags, of_session: u64) -> u64 {
    if may_be_lost(flags) {
        NOT_EVALUATED
    } else {
        of_session
    }
}

/// Returns the LAST_INSERT_ID() that was read after the statement, unless it is still the marker.
pub(crate) fn evaluated(read: Option<u64>) -> Option<u64> {
    read.filter(|id| *id != NOT_EVALUATED)
}

/// Returns true if LAST_INSERT_ID() must be queried. Result sets and the responses to DO, DELETE and LOAD
/// DATA do not report it, and an OK packet also reports explicit ids.
pub(super) fn must_be_read(flags: StatementFlags, end: &RelayEnd) -> bool {
    let is_reported = end.ok.as_ref().is_some_and(|ok| ok.last_insert_id != 0);
    flags.gives_id || flags.sets_last_insert_id && !is_reported
}

/// Returns true if an INSERT's values show that the server generates no id, which saves a round trip.
pub(super) fn stays_unchanged(session: &Session, request: &Request, run: Run<'_>) -> bool {
    // A temporary table may shadow the planned one; a bulk execution has rows besides the first.
    let is_as_planned = session.branches.iter().all(|b| b.pins.is_empty());
    let is_one = !matches!(request, Request::Bulk(_)) && !run.wants_cursor();
    let args = run.route_context(session).args;
    is_as_planned && is_one && run.plan.given_ids.preserve_last_insert_id(&args)
}
