//! The counters of a proxy, for a page about all of them. Prometheus asks each proxy itself.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Asks for the counters.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct CountersAsked {}

/// What server connections do, in the names of counters: `pool_waiting_s1`. The last are statements that wait
/// for one.
pub const POOL_STATES: [&str; 4] = ["leased", "pipelined", "idle", "waiting"];

/// Followed by a name, the counter of restarts of a background task that has panicked recently.
pub const FAILING_TASK: &str = "failing_task_";

/// Counters of a proxy.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Counters {
    /// Seconds since its start.
    pub uptime_s: u64,
    /// Sessions now.
    pub sessions: u64,
    /// The epoch that every worker plans against.
    pub epoch: u64,
    /// Branches of transactions that are prepared on some shard; earlier versions do not say.
    #[serde(default)]
    pub prepared: u64,
    /// For how many milliseconds the oldest of them has been that is not blocked.
    #[serde(default)]
    pub prepared_oldest_ms: u64,
    /// Those of them that cannot be undone until a person decides.
    #[serde(default)]
    pub blocked: u64,
    /// Counts since the start, by name as in /metrics without prefix and suffix.
    pub counts: BTreeMap<String, u64>,
}
