//! The observed history: acknowledged changes, reads, and the leaders whose entries were applied.

use catalog::ChangeResult;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// An acknowledged change.
#[derive(Debug, Clone)]
pub struct Acknowledged {
    /// Request id.
    pub request: String,
    /// The result of the change.
    pub result: ChangeResult,
    /// Time of the acknowledgement, since the start of the simulation.
    pub at: Duration,
}

/// A completed read of the whole state.
#[derive(Debug, Clone)]
pub struct Read {
    /// Start time of the read.
    pub from: Duration,
    /// End time of the read.
    pub until: Duration,
    /// The catalog's epoch.
    pub epoch: u64,
    /// Number of changes applied.
    pub changes: u64,
    /// Incarnations that are not fenced.
    pub incarnations: BTreeSet<u64>,
    /// Request ids in the state's result cache.
    pub requests: BTreeSet<String>,
}

/// All observations so far.
#[derive(Debug, Clone, Default)]
pub struct History {
    /// Acknowledged changes, in order of acknowledgement.
    pub acknowledged: Vec<Acknowledged>,
    /// Reads, in order of completion.
    pub reads: Vec<Read>,
    /// For each log index, the term and node id of every leader whose entry some node applied there.
    pub committed: BTreeMap<u64, BTreeSet<(u64, u64)>>,
}
