//! The isolation level that a session has asked for.

use crate::session::Session;

/// The variable that holds it on these servers.
pub(super) fn isolation_variable(s: &Session) -> &'static str {
    match s.worker.flavor.get().mariadb {
        true => "tx_isolation",
        false => "transaction_isolation",
    }
}

/// That of its next transaction; `None` if it is the servers' own.
pub(super) fn isolation_level(s: &Session) -> Option<&str> {
    let next = s.branches.next.as_ref();
    let next = next.and_then(|n| n.isolation.as_deref());
    next.or_else(|| s.client.settings.all.get(isolation_variable(s)))
}

/// True unless the session has asked for READ COMMITTED or READ UNCOMMITTED.
pub(super) fn locks_gaps(s: &Session) -> bool {
    let level = isolation_level(s);
    !level.is_some_and(|level| level.to_ascii_uppercase().contains("COMMITTED"))
}
