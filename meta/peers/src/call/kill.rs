//! KILL of a session on another proxy. The proxy that owns the session checks the permission.

use super::SessionScope;
use serde::{Deserialize, Serialize};

/// Requests that a session or its statement be killed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KillRequest {
    /// CONNECTION_ID() of the session.
    pub id: u32,
    /// Kill only the running statement (KILL QUERY).
    pub query: bool,
    /// The sessions that the caller may kill.
    pub by: SessionScope,
}

/// The outcome of a kill request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum KillOutcome {
    /// The session was signalled.
    Done,
    /// There is no such session.
    Unknown,
    /// The session belongs to another user.
    NotOwner,
}
