//! Checks whether statements still use a catalog older than a given epoch. A schema change, import or cutover
//! calls every proxy before it proceeds.

use super::{PeerCall, PeerReply, Rpc};
use catalog::TableName;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// Requests the workers and statements that lag behind an epoch, waiting briefly for them to catch up.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EpochRequest {
    /// The epoch that every worker must have reached.
    pub epoch: u64,
    /// Report statements that may use these tables and were planned with an older epoch. A name without a
    /// table means the whole database. If empty, statements are not checked.
    pub tables: Vec<TableName>,
    /// The calling session, which must not wait for itself.
    pub except: Option<SessionRef>,
    /// Maximum wait for lagging workers and statements, in milliseconds.
    pub wait_ms: u64,
}

/// Identifies a session across proxies.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct SessionRef {
    /// The proxy's incarnation.
    pub incarnation: u64,
    /// CONNECTION_ID().
    pub id: u32,
}

/// The workers and statements of one proxy that lag behind an epoch.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EpochLag {
    /// Workers that have not reached the epoch.
    pub workers: Vec<LaggingWorker>,
    /// Statements and open cursors, the oldest first, at most [`EpochLag::STATEMENTS_MAX`].
    pub statements: Vec<StaleStatement>,
}

/// A worker that has not reached the epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct LaggingWorker {
    /// Worker index.
    pub worker: usize,
    /// The worker's current epoch.
    pub epoch: u64,
}

/// A statement or open cursor that was planned with an older epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct StaleStatement {
    /// CONNECTION_ID() of the session.
    pub session: u32,
    /// The epoch of the plan.
    pub epoch: u64,
    /// Milliseconds since the statement started.
    pub for_ms: u64,
}

impl EpochLag {
    /// Maximum number of statements reported.
    pub const STATEMENTS_MAX: usize = 16;

    /// True if the proxy has reached the epoch.
    pub fn is_empty(&self) -> bool {
        self.workers.is_empty() && self.statements.is_empty()
    }
}

impl From<EpochRequest> for PeerCall {
    fn from(request: EpochRequest) -> PeerCall {
        PeerCall::Epoch(request)
    }
}

impl Rpc for EpochRequest {
    type Reply = EpochLag;
    const IDEMPOTENT: bool = true;

    fn wait(&self) -> Duration {
        Duration::from_millis(self.wait_ms)
    }

    fn extract_reply(reply: PeerReply) -> Option<EpochLag> {
        match reply {
            PeerReply::Epoch(lag) => Some(lag),
            _ => None,
        }
    }
}
