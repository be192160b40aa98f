//! The reasons why a cut cannot be taken.

use crate::Gid;
use crate::write_gate::LOCK_TIME_MAX;
use peers::PeerError;
use peers::call::WriteGateBusy;
use shard::ShardError;

/// Why an attempt to take a cut failed. A later attempt may succeed.
#[derive(Debug, Clone, thiserror::Error)]
pub enum CutError {
    /// The set of proxies that may commit is unknown; holds the reason.
    #[error("{0}")]
    UnknownProxies(String),
    /// The other proxies do not know this one.
    #[error("this proxy is not registered with the metadata service")]
    Unregistered,
    /// A proxy did not reply.
    #[error("proxy {name} {error}")]
    SilentProxy {
        /// The proxy's name.
        name: String,
        /// Why the call failed.
        error: PeerError,
    },
    /// The deregistered proxy with this incarnation may still commit.
    #[error("connections of the fenced proxy incarnation {0} are still open")]
    Unfenced(u64),
    /// A shard cannot be queried; holds the error.
    #[error("{0}")]
    Shard(String),
    /// A commit in flight did not end while the gate was held.
    #[error("a distributed commit is taking longer than transactions.snapshot_hold_ms")]
    SlowCommit,
    /// The transaction may be visible on only some of its shards.
    #[error("transaction {0} has not finished on all its shards (see SHOW GLOBAL TRANSACTIONS)")]
    InDoubt(Gid),
    /// The hold ended before the shards had responded.
    #[error("the shards did not respond within transactions.snapshot_hold_ms")]
    Expired,
    /// A proxy has refused the commit lock.
    #[error(transparent)]
    Busy(#[from] WriteGateBusy),
    /// The commit lock was held for too long.
    #[error("the lock has expired after {} s", LOCK_TIME_MAX.as_secs())]
    LockExpired,
    /// The job with this id may have changed only some shards.
    #[error("DDL job {0} has not finished (see SHOW DDL JOBS)")]
    UnfinishedDdl(u64),
    /// The hold could not be given an id.
    #[error("the operating system returned no random numbers")]
    NoRandomNumbers,
}

impl From<ShardError> for CutError {
    fn from(error: ShardError) -> Self {
        Self::Shard(error.to_string())
    }
}
