//! Response types of `GET /v1/counters`. Prometheus scrapes each proxy directly instead.

use crate::session::UnreachableProxy;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use utoipa::ToSchema;

/// The counters of all proxies.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CounterList {
    /// The counters of the proxies that replied.
    pub proxies: Vec<ProxyCounters>,
    /// The proxies that did not reply.
    pub unreachable: Vec<UnreachableProxy>,
    /// The error, if the list of proxies could not be refreshed and may be incomplete.
    pub stale: Option<String>,
}

/// The counters of one proxy.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ProxyCounters {
    /// Proxy name.
    pub proxy: String,
    /// Proxy incarnation.
    pub incarnation: u64,
    /// Uptime in seconds.
    pub uptime_s: u64,
    /// Number of open client sessions.
    pub sessions: u64,
    /// The catalog epoch that all workers have reached.
    pub epoch: u64,
    /// Number of prepared transaction branches on all shards.
    pub prepared: u64,
    /// Age of the oldest prepared branch that is not blocked, in milliseconds.
    pub prepared_oldest_ms: u64,
    /// Number of branches that cannot be undone without an operator's decision.
    #[serde(default)]
    pub blocked: u64,
    /// Counter values since startup, by name.
    pub counts: BTreeMap<String, u64>,
}
