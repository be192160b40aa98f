//! Events in the history: markers on the time axis, and deadlocks.

use crate::evidence::LockClient;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Equal markers within this time are one change, seen by several proxies.
const SAME_MARKER_MS: u64 = 10_000;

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
    /// A cluster setting was changed.
    Setting,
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

impl Marker {
    /// The text of a schema change starts with this and the tables. A colon and the statement may follow.
    pub const SCHEMA_CHANGE: &str = "Schema change of ";

    /// The tables that a schema change names.
    pub fn tables(&self) -> impl Iterator<Item = &str> {
        let rest = self.text.strip_prefix(Self::SCHEMA_CHANGE);
        let names = rest.and_then(|rest| rest.split(": ").next());
        names.into_iter().flat_map(|names| names.split(", "))
    }

    /// True if `other` adds nothing. Only the proxy that runs a schema change records its statement.
    pub(super) fn covers(&self, other: &Marker) -> bool {
        let is_named = |table: &str| self.tables().any(|own| own == table);
        let is_bare = other.kind == MarkerKind::SchemaChange && !other.text.contains(": ");
        self.at_ms.abs_diff(other.at_ms) < SAME_MARKER_MS
            && (self.text == other.text || is_bare && other.tables().all(is_named))
    }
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
