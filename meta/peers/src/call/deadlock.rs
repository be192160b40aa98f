//! Cross-shard deadlock detection: listing candidate statements and aborting the victim.

use catalog::ShardId;
use serde::{Deserialize, Serialize};

/// Requests the running statements whose transaction has branches on several shards.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContendersRequest {}

/// A running statement that may be part of a cross-shard deadlock.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Contender {
    /// Statement number within its proxy; never reused.
    pub number: u64,
    /// CONNECTION_ID() of the session.
    pub session: u32,
    /// Rows that the transaction had changed when the statement started.
    pub changed: u64,
    /// For how long the statement has run, in milliseconds.
    pub age_ms: u64,
    /// The transaction's connections.
    pub connections: Vec<BranchConnection>,
}

/// A transaction's connection to a shard.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BranchConnection {
    /// The shard.
    pub shard: ShardId,
    /// Host and port of the server.
    pub server: String,
    /// Thread id on the server.
    pub thread_id: u32,
    /// True if the statement is known not to wait on this connection.
    #[serde(default)]
    pub is_idle: bool,
}

/// Aborts the statement and transaction chosen as the deadlock victim.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct AbortVictim {
    /// Incarnation of the victim's proxy; statement numbers are unique only within it.
    pub proxy: u64,
    /// The victim's statement number.
    pub number: u64,
}
