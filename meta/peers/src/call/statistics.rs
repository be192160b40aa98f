//! Requests for a proxy's statement statistics.

use super::SessionScope;
use serde::{Deserialize, Serialize};
use stats::{DigestId, DigestOrder};

/// Requests digest statistics.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct DigestsRequest {
    /// Sort order.
    pub order: DigestOrder,
    /// Maximum number of digests; the rest are added to `others`.
    pub limit: usize,
    /// Report only this digest.
    pub only: Option<DigestId>,
}

/// Requests slow statements, newest first.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SlowLogRequest {
    /// The statements that the caller may see.
    pub visible_to: SessionScope,
    /// Report only statements with this digest.
    pub digest: Option<DigestId>,
    /// Maximum number of statements.
    pub limit: usize,
}

/// Requests the recent load history.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoadRequest {
    /// Report only seconds after this Unix time.
    pub after_s: u64,
}

/// Requests the load per partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionsRequest {}

/// A thread on a server.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ThreadAddress {
    /// Host and port of the server.
    pub server: String,
    /// The thread id.
    pub id: u64,
}

/// Requests the sessions that use these server threads.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ThreadClientsRequest {
    /// The threads.
    pub threads: Vec<ThreadAddress>,
    /// Asks for the transactions that used them at this recent time instead, in Unix milliseconds.
    pub at_ms: Option<u64>,
}
