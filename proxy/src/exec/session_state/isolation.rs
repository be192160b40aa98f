//! The transaction isolation level of a session.

use crate::session::Session;
use crate::session::client_state::ConsistentRead;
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

/// Returns true if the next plain read must see each transaction on all its shards or on none. In a
/// SERIALIZABLE transaction, the locks ensure that.
pub(crate) fn wants_atomic_reads(session: &Session) -> bool {
    let is_serializable = || isolation_level(session) == Isolation::Serializable;
    match session.client.consistent_read() {
        ConsistentRead::Off => false,
        ConsistentRead::Auto => session.autocommits() && is_serializable(),
        ConsistentRead::On => session.autocommits() || !is_serializable(),
    }
}
