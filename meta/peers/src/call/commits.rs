//! Distributed commits: finding the proxy that runs one, and blocking them for a consistent cross-shard
//! snapshot.

use serde::{Deserialize, Serialize};
use std::time::Duration;

/// Blocks distributed commits. The reply is true once none is in flight.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct HoldCommits {
    /// Unique id of the holder.
    pub holder: u64,
    /// Maximum time to block commits.
    pub time: Duration,
}

/// Releases a [`HoldCommits`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReleaseCommits {
    /// Id of the holder.
    pub holder: u64,
}

/// Asks which of the given transactions a proxy is committing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CommitsRequest {
    /// Global transaction ids, as clients see them.
    pub gids: Vec<String>,
}
