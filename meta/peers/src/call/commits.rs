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
    /// The kinds of commits that are blocked.
    #[serde(default)]
    pub commits: HeldCommits,
}

/// The commits that a [`HoldCommits`] blocks.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum HeldCommits {
    /// Those that change several shards.
    #[default]
    Distributed,
    /// New single-shard commits too. The reply does not wait for those in flight.
    All,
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
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CommitsRequest {
    /// Global transaction ids, as clients see them.
    pub gids: Vec<String>,
    /// Asks only about the transactions that are large, and so may take long to commit.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub only_large: bool,
}

/// The stages of the commit lock, in order. Each also holds the writes of the one before.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum LockStage {
    /// Statements that commit by themselves. Those in flight may wait for the locks of open transactions.
    Statements,
    /// The commits of sessions that already hold locks.
    Commits,
}

/// Takes a stage of the commit lock. The proxy replies once no write of that stage is in flight.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LockCommits {
    /// Id of the holder.
    pub holder: u64,
    /// The writes to hold.
    pub stage: LockStage,
}

impl LockCommits {
    /// The proxy does not wait for a write that has run for longer.
    pub const WRITE_TIME_MAX: Duration = Duration::from_secs(2);
}

/// Why a proxy has refused a [`LockCommits`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum WriteGateBusy {
    /// The lock is not the caller's.
    #[error("another session holds the read lock")]
    Locked,
    /// A write of the session with this id has not ended in time.
    #[error("session {0} is running a long write or schema change (see SHOW PROCESSLIST)")]
    SlowWrite(u32),
}

/// Releases a [`LockCommits`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnlockCommits {
    /// Id of the holder.
    pub holder: u64,
}
