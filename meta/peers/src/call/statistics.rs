//! Requests for a proxy's statement statistics.

use super::SessionScope;
use serde::{Deserialize, Serialize};
use stats::{DigestId, DigestOrder};

/// Requests digest statistics.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct DigestsRequest {
    /// Sort order.
    pub order: DigestOrder,
    /// Maximum digests per worker; the rest are added to `others`.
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
