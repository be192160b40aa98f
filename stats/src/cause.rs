//! The causes of slow statements that the diagnosis tells apart.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Why a statement was slow.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Cause {
    /// The statement waited for a lock that another client held.
    LockWait,
    /// The server scanned a table for rows that an index could find.
    MissingIndex,
    /// The statement ran on all shards because it does not filter by the sharding key.
    MissingShardingKey,
    /// Many rows were read from several shards.
    LargeTransfer,
    /// One shard took much longer than the others, or did not respond.
    SlowShard,
    /// The statement waited for a connection to a shard.
    PoolExhaustion,
}

impl Cause {
    /// The name for display.
    pub fn name(self) -> &'static str {
        match self {
            Cause::LockWait => "lock wait",
            Cause::MissingIndex => "missing index",
            Cause::MissingShardingKey => "missing sharding key",
            Cause::LargeTransfer => "large cross-shard transfer",
            Cause::SlowShard => "one slow shard",
            Cause::PoolExhaustion => "pool exhaustion",
        }
    }
}

/// The cause of one slow statement, explained.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Diagnosis {
    /// The cause.
    pub cause: Cause,
    /// What was observed, as sentences.
    pub finding: String,
    /// What to do, as sentences.
    pub advice: String,
    /// SQL that removes the cause, or else the blocking client's last statement; may be empty.
    pub statements: Vec<String>,
}
