//! Request and response types of `GET` and `POST /v1/log`.

use crate::session::UnreachableProxy;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The log filters of all proxies.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LogList {
    /// The filters of the proxies that replied.
    pub proxies: Vec<ProxyLog>,
    /// The proxies that did not reply.
    pub unreachable: Vec<UnreachableProxy>,
    /// The error, if the list of proxies could not be refreshed and may be incomplete.
    pub stale: Option<String>,
}

/// The log filter of one proxy.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ProxyLog {
    /// Proxy name.
    pub proxy: String,
    /// Log levels by module, such as `info,shard=debug`.
    pub filter: String,
    /// The error, if the proxy rejected the new filter.
    pub error: Option<String>,
}

/// A request to change the log filter of all proxies until they restart.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct LogChange {
    /// Log levels by module. An empty string restores each proxy's startup filter.
    pub filter: String,
}
