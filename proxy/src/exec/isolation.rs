//! The isolation level that a session's statements run under.

use crate::session::Session;
use shard::Isolation;

/// The variable that holds it on these servers.
pub(super) fn isolation_variable(s: &Session) -> &'static str {
    s.worker.flavor.get().isolation_variable()
}

/// That of its open or next transaction: what it has asked for, or else the servers' own.
pub(super) fn isolation_level(s: &Session) -> Isolation {
    let next = s.branches.next.as_ref();
    let next = next.and_then(|n| n.isolation.as_deref());
    let asked = next.or_else(|| s.client.settings.all.get(isolation_variable(s)));
    let asked = asked.and_then(Isolation::of);
    asked.unwrap_or_else(|| s.worker.default_isolation.get())
}

/// True unless that is READ COMMITTED or READ UNCOMMITTED.
pub(super) fn locks_gaps(s: &Session) -> bool {
    isolation_level(s) >= Isolation::RepeatableRead
}
