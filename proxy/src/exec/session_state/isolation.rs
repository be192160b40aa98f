//! The transaction isolation level of a session.

use crate::session::Session;
use crate::worker::Worker;
use shard::Isolation;

/// Returns the name of the isolation level variable for the servers' flavor.
pub(crate) fn isolation_variable(worker: &Worker) -> &'static str {
    worker.flavor.get().isolation_variable()
}

/// Returns the level of the open or next transaction: the session's choice, or else the server default.
pub(crate) fn isolation_level(session: &Session) -> Isolation {
    session.branches.isolation(&session.worker, &session.client)
}

/// Returns true if the level takes gap locks, which READ COMMITTED and READ UNCOMMITTED do not.
pub(crate) fn locks_gaps(session: &Session) -> bool {
    isolation_level(session) >= Isolation::RepeatableRead
}
