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
    /// The search for shortages and failed events.
    Capacity,
    /// The search for interpreted events.
    Events,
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

/// Asks for an inspection that is newer than the caller's.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct InspectionRequest {
    /// The version that the caller has.
    pub version: u64,
}

/// The result of an inspection, which the proxies copy from each other.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SharedInspection {
    /// Higher for a later inspection; 0 before the first.
    pub version: u64,
    /// The result, as the control plane has encoded it.
    pub json: String,
}
