//! Statements that may be part of a deadlock over several shards, and the end of one that gives way.

use catalog::ShardId;
use serde::{Deserialize, Serialize};

/// Asks for the statements that run while their transaction has branches on several shards.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContendersAsked {}

/// Such a statement.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Contender {
    /// Its number at its proxy; none is used twice.
    pub number: u64,
    /// CONNECTION_ID() of its session.
    pub session: u32,
    /// Rows that the transaction had changed when it began.
    pub changed: u64,
    /// The transaction's connections.
    pub connections: Vec<BranchConnection>,
}

/// A connection to a shard that a transaction has.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BranchConnection {
    /// The shard.
    pub shard: ShardId,
    /// Host and port of the server.
    pub server: String,
    /// The thread there.
    pub thread_id: u32,
}

/// Ends a statement and its transaction, which is part of a deadlock.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct GiveWay {
    /// The incarnation of its proxy: another one has other statements with such numbers.
    pub proxy: u64,
    /// Its number there.
    pub number: u64,
}
