//! Whether the other proxies can commit on a shard.

use catalog::{InstanceId, ShardId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::time::Duration;

/// Asks a proxy to commit heartbeats on a shard for the next seconds, and whether its last ones have failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeartbeatRequest {
    /// The shard.
    pub shard: ShardId,
    /// The term of the primary in question.
    pub term: u16,
}

/// Heartbeats that fail for a cause that another primary may not have.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CommitOutage {
    /// The time between the first failure and the latest.
    pub duration: Duration,
    /// The replicas that accept the same account.
    pub reached: BTreeSet<InstanceId>,
}
