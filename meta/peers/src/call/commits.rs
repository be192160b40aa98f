//! Commits over several shards: whose they are, and holding them up for a snapshot of all shards.

use serde::{Deserialize, Serialize};
use std::time::Duration;

/// Holds them up; the answer is true once none is on its way.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct HoldCommits {
    /// Who holds them; no two holders have one number.
    pub holder: u64,
    /// For how long at most.
    pub time: Duration,
}

/// Lets them go on.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReleaseCommits {
    /// Who held them.
    pub holder: u64,
}

/// Asks which of some transactions a proxy is committing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CommitsAsked {
    /// Their names, as clients see them.
    pub gids: Vec<String>,
}
