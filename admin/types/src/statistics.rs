//! Response types of `GET /v1/digests`, `/v1/slow` and `/v1/load`.

use crate::session::UnreachableProxy;
use serde::{Deserialize, Serialize};
use stats::{DigestView, LoadSecond, SlowStatement, StatementTotals};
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
