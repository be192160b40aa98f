//! What a proxy has counted of statements.

use super::Whose;
use serde::{Deserialize, Serialize};
use stats::{DigestId, DigestOrder};

/// Asks for digests.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct DigestsAsked {
    /// Which first.
    pub order: DigestOrder,
    /// How many of each worker; what is left out is among the others.
    pub limit: usize,
    /// Only this one.
    pub only: Option<DigestId>,
}

/// Asks for slow statements, the newest first.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SlowAsked {
    /// Only those that this user may see; earlier versions asked for administrators alone.
    #[serde(default = "anybodys")]
    pub visible_to: Whose,
    /// Only of this digest.
    pub digest: Option<DigestId>,
    /// How many.
    pub limit: usize,
}

fn anybodys() -> Whose {
    Whose::Anybodys
}

/// Asks for the load of the last seconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoadAsked {
    /// Of those behind this one, counted from 1970.
    pub behind_s: u64,
}

/// Asks how much each partition is used.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionsAsked {}
