//! Distributed commits: finding the proxy that runs one, and blocking them for a consistent cross-shard
//! snapshot.

use super::key_updates::TableBits;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// Blocks the distributed commits that change certain tables. The reply is true once none is in flight.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct HoldCommits {
    /// Unique id of the holder.
    pub holder: u64,
    /// The tables whose commits are blocked.
    pub tables: TableBits,
    /// Maximum time to block commits.
    pub time: Duration,
}

/// Releases a [`HoldCommits`]. The reply is `None` if the hold has expired. Otherwise it lists those of
/// `in_doubt` that the proxy knows to change none of the held tables.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReleaseCommits {
    /// Id of the holder.
    pub holder: u64,
    /// Global ids of the transactions that may have been visible on only some of their shards.
    pub in_doubt: Vec<String>,
}

/// Asks which of the given transactions a proxy is committing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CommitsRequest {
    /// Global transaction ids, as clients see them.
    pub gids: Vec<String>,
}
