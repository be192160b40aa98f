//! Response types of `GET /v1/digests`, `/v1/slow`, `/v1/load`, `/v1/locks` and `/v1/history`.

use crate::session::UnreachableProxy;
use serde::{Deserialize, Serialize};
use stats::evidence::{LockClient, ObservedWait};
use stats::history::{Deadlock, Marker, TimeRange};
use stats::{DigestView, LoadSecond, SlowStatement, StatementStats, StatementTotals};
use utoipa::ToSchema;

/// Statement statistics by digest, merged from all proxies.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DigestList {
    /// The top digests in the requested order.
    pub digests: Vec<DigestView>,
    /// Totals of all other statements.
    pub others: StatementTotals,
    /// The proxies that did not reply.
    pub unreachable: Vec<UnreachableProxy>,
    /// The error, if the list of proxies could not be refreshed and may be incomplete.
    pub stale: Option<String>,
}

/// A slow statement and the proxy that executed it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SlowView {
    /// Proxy name.
    pub proxy: String,
    /// The slow log entry.
    #[serde(flatten)]
    pub statement: SlowStatement,
}

/// The slow statements of all proxies.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SlowList {
    /// The statements, newest first.
    pub statements: Vec<SlowView>,
    /// The proxies that did not reply.
    pub unreachable: Vec<UnreachableProxy>,
    /// The error, if the list of proxies could not be refreshed and may be incomplete.
    pub stale: Option<String>,
}

/// The load of the last few minutes, summed over all proxies.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LoadList {
    /// One sample per second, oldest first.
    pub seconds: Vec<LoadSecond>,
    /// Number of proxies that replied.
    pub proxies: u64,
    /// The proxies that did not reply.
    pub unreachable: Vec<UnreachableProxy>,
    /// The error, if the list of proxies could not be refreshed and may be incomplete.
    pub stale: Option<String>,
}

/// What the result of a history query covers.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Coverage {
    /// The range of the figures: the requested one, rounded to the stored intervals, up to now.
    pub range: TimeRange,
    /// Why statements may be missing: proxies that are gone or did not reply, and storage errors.
    pub errors: Vec<String>,
    /// The proxies that have recorded only a part of the range, such as since they were installed.
    pub gaps: Vec<String>,
}

/// Statement statistics of a time range, merged from all proxies.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DigestHistory {
    /// What the figures cover.
    pub coverage: Coverage,
    /// All statements.
    pub total: StatementStats,
    /// The top digests in the requested order.
    pub digests: Vec<DigestView>,
    /// Schema changes, cutovers and failovers, oldest first.
    pub markers: Vec<Marker>,
}

/// The slow statements of a time range.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SlowHistory {
    /// What the list covers.
    pub coverage: Coverage,
    /// The statements in the requested order. Of many in a short time, the slowest of each digest are stored.
    pub statements: Vec<SlowView>,
}

/// The deadlocks of a time range.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DeadlockHistory {
    /// What the list covers.
    pub coverage: Coverage,
    /// The latest deadlocks, newest first.
    pub deadlocks: Vec<Deadlock>,
}

/// A client that is waiting for a lock.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LockWaitView {
    /// The waiting client.
    pub client: LockClient,
    /// The lock and its holders.
    pub wait: ObservedWait,
}

/// The current lock waits on all primaries.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LockList {
    /// The waits.
    pub waits: Vec<LockWaitView>,
    /// The shards whose waits could not be read, and why.
    pub errors: Vec<String>,
}
