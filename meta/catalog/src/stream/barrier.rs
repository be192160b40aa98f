//! Barriers: points in all shards' binlogs at which definitions or the placement of rows change.

use super::layout::LayoutChange;
use crate::model::ShardId;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Identifies one attempt to commit a barrier.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct BarrierId {
    /// The epoch of the writer's catalog before it wrote the markers.
    pub epoch: u64,
    /// Distinguishes the attempts of one epoch.
    pub random: u64,
}

/// A DDL statement as consumers receive it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StreamStatement {
    /// SQL that a plain server accepts.
    pub text: String,
    /// The current database.
    pub database: Option<String>,
    /// Unquoted values of session variables, by lowercase name. Others have the servers' defaults.
    pub variables: BTreeMap<String, String>,
    /// The statement's current time, in Unix microseconds.
    pub time_us: u64,
}

/// A barrier whose markers are in the binlogs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StreamBarrier {
    /// The id in its markers.
    pub id: BarrierId,
    /// The shards that have its markers: all that were active before it.
    pub shards: BTreeSet<ShardId>,
    /// What consumers receive at this point.
    pub statements: Vec<StreamStatement>,
    /// For each shard that it adds, the GTID set after which the stream reads that shard.
    pub start_gtids: BTreeMap<ShardId, String>,
    /// Set by the catalog when the barrier commits.
    pub change: LayoutChange,
}

/// What the catalog has decided about a barrier.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BarrierOutcome<'a> {
    /// It belongs in the stream.
    Committed(&'a StreamBarrier),
    /// It can no longer commit.
    Aborted,
    /// Its writer may still propose it.
    Pending,
}
