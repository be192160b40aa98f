//! Periodic checks of the shards that one proxy runs for all.

use serde::{Deserialize, Serialize};
use std::time::Duration;

/// A periodic check of all shards.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum PollTask {
    /// The scan for in-doubt branches.
    Recovery,
    /// The sweep for abandoned lock records and undo logs.
    UndoSweep,
    /// The scan for missing and orphaned accounts.
    Accounts,
    /// The renewal of all undo logs.
    UndoRenewal,
    /// The schema drift check.
    SchemaDrift,
    /// The inspection that raises alerts.
    Inspection,
}

/// Asks whether a proxy's latest poll makes the caller's unnecessary.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct PollRequest {
    /// The check that is due.
    pub task: PollTask,
    /// The caller's interval between polls.
    pub interval: Duration,
    /// The caller's catalog epoch. An older catalog may lack a shard, or name a former primary.
    pub epoch: u64,
}
