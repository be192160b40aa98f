//! The transaction isolation level of a session.

use crate::session::Session;
use shard::Isolation;

/// Returns the name of the isolation level variable for the servers' flavor.
pub(crate) fn isolation_variable(s: &Session) -> &'static str {
    s.worker.flavor.get().isolation_variable()
}

/// Returns the level of the open or next transaction: the session's choice, or else the server default.
pub(crate) fn isolation_level(s: &Session) -> Isolation {
    let next = s.branches.next.as_ref();
    let next = next.and_then(|n| n.isolation.as_deref());
    let requested = next.or_else(|| s.client.settings.all.get(isolation_variable(s)));
    let requested = requested.and_then(Isolation::of);
    requested.unwrap_or_else(|| s.worker.default_isolation.get())
}

/// Returns true if the level takes gap locks, which READ COMMITTED and READ UNCOMMITTED do not.
pub(crate) fn locks_gaps(s: &Session) -> bool {
    isolation_level(s) >= Isolation::RepeatableRead
}
