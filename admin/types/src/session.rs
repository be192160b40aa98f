//! Response types of `GET /v1/sessions`.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The client sessions on all proxies.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SessionList {
    /// The sessions on the proxies that replied.
    pub sessions: Vec<ClientSession>,
    /// The proxies that did not reply.
    pub unreachable: Vec<UnreachableProxy>,
    /// The error, if the list of proxies could not be refreshed and may be incomplete.
    pub stale: Option<String>,
}

/// A client session.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ClientSession {
    /// Name of the session's proxy.
    pub proxy: String,
    /// The session's `CONNECTION_ID()`, which KILL accepts on any proxy.
    pub id: u32,
    /// User name.
    pub user: String,
    /// Client address.
    pub host: String,
    /// Current database; empty if none is selected.
    pub database: String,
    /// Current command, as in SHOW PROCESSLIST.
    pub command: String,
    /// Seconds since the current command started, or since the last one ended.
    pub seconds: u64,
    /// The running statement, if any, without literals unless `slow_log.values` is set.
    pub statement: Option<String>,
    /// Likewise the last statement, if the session is idle in a transaction.
    pub last_statement: Option<String>,
    /// True if a transaction is open.
    pub in_transaction: bool,
    /// The latest finished statements of the open transaction, without literals.
    #[serde(default)]
    pub transaction: Vec<String>,
    /// Reasons why server connections are pinned to the session.
    pub pins: String,
    /// What the running statement was last seen doing or waiting for.
    pub state: Option<String>,
}

/// A proxy that did not reply.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct UnreachableProxy {
    /// Proxy name.
    pub proxy: String,
    /// The address that clients connect to.
    pub address: String,
    /// Why the proxy did not reply, phrased to follow its name in a sentence.
    pub error: String,
}
