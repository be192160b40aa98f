//! The sessions of a proxy, for SHOW PROXY SESSIONS and SHOW PROCESSLIST.

use super::SessionScope;
use serde::{Deserialize, Serialize};
use stats::evidence::ObservedWait;

/// Requests the session list.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SessionsRequest {
    /// The sessions that the caller may see.
    pub visible_to: SessionScope,
}

/// A session, for display.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SessionView {
    /// CONNECTION_ID().
    pub id: u32,
    /// User name.
    pub user: String,
    /// Address of the client.
    pub host: String,
    /// Current database; empty for none.
    pub database: String,
    /// Index of the worker that serves the session.
    pub worker: usize,
    /// The current command, as named by SHOW PROCESSLIST.
    pub command: String,
    /// Seconds since the command began, or since the last one ended.
    pub seconds: u64,
    /// The running statement, possibly truncated.
    pub statement: Option<String>,
    /// Likewise the last statement, if the session is idle in a transaction.
    pub last_statement: Option<String>,
    /// A transaction is open.
    pub in_transaction: bool,
    /// The latest finished statements of the open transaction, without literals.
    #[serde(default)]
    pub transaction: Vec<String>,
    /// Why server connections are pinned to the session.
    pub pins: String,
    /// What the running statement was last seen doing.
    pub state: Option<String>,
    /// Its wait inside the proxy.
    pub hold: Option<ObservedWait>,
    /// Progress of a long statement.
    pub progress: String,
    /// The resharding job whose cutover this session's transaction blocks.
    pub blocks: Option<BlockedReshard>,
}

/// A resharding job whose tables a transaction has used.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct BlockedReshard {
    /// Job id.
    pub job: u64,
    /// How long the transaction has blocked the job, in milliseconds.
    pub for_ms: u64,
}
