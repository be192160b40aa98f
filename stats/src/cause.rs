//! The causes of slow statements that the diagnosis tells apart.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Why a statement was slow.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum SlowCause {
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

impl SlowCause {
    /// The name for display.
    pub fn name(self) -> &'static str {
        match self {
            SlowCause::LockWait => "lock wait",
            SlowCause::MissingIndex => "missing index",
            SlowCause::MissingShardingKey => "missing sharding key",
            SlowCause::LargeTransfer => "large cross-shard transfer",
            SlowCause::SlowShard => "one slow shard",
            SlowCause::PoolExhaustion => "pool exhaustion",
        }
    }
}

/// The cause of one slow statement, explained.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Diagnosis {
    /// The cause.
    pub cause: SlowCause,
    /// What was observed, as sentences.
    pub finding: String,
    /// What to do, as sentences.
    pub advice: String,
    /// SQL that removes the cause, or else the blocking client's last statement; may be empty.
    pub statements: Vec<String>,
}
