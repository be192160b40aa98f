//! Events in the history: markers on the time axis, and deadlocks.

use crate::evidence::LockClient;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The kind of a change to the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum MarkerKind {
    /// Tables were created, altered or dropped.
    SchemaChange,
    /// A resharding job cut over or rolled back.
    Cutover,
    /// A shard got another primary, by failover or switchover.
    Failover,
}

/// A change to the cluster that may explain a change in a chart.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Marker {
    /// When a proxy saw the change, in Unix milliseconds.
    pub at_ms: u64,
    /// The kind of change.
    pub kind: MarkerKind,
    /// What changed.
    pub text: String,
}

/// A deadlock that was resolved by rolling back a transaction.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Deadlock {
    /// When it was resolved, in Unix milliseconds.
    pub at_ms: u64,
    /// The shards involved; more than one for a cross-shard deadlock.
    pub shards: Vec<String>,
    /// The indexes whose rows were locked, if the server names them.
    pub indexes: Vec<String>,
    /// The clients in the cycle; the first is the victim.
    pub clients: Vec<LockClient>,
}
