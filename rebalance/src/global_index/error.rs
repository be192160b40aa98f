//! Errors of index builds and verification.

use crate::ReshardError;
use shard::ShardError;

/// Why a global index could not be built or verified.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum IndexError {
    /// Rows on two shards have the same value of a unique key.
    #[error("Duplicate entry '{value}' for key '{key}'")]
    Duplicate {
        /// The value, formatted as a server does.
        value: String,
        /// The name of the unique key.
        key: String,
    },
    /// The key, or one of its values, cannot be indexed; a retry would fail too.
    #[error("{0}")]
    Unindexable(String),
    /// A shard is unavailable, or rows stay locked; a retry may succeed.
    #[error(transparent)]
    Transient(#[from] ReshardError),
}

impl IndexError {
    pub(super) fn is_lock_conflict(&self) -> bool {
        matches!(self, IndexError::Transient(e) if e.is_lock_conflict())
    }
}

impl From<ShardError> for IndexError {
    fn from(e: ShardError) -> Self {
        ReshardError::from(e).into()
    }
}

impl From<wire::Malformed> for IndexError {
    fn from(e: wire::Malformed) -> Self {
        ReshardError::from(e).into()
    }
}

impl From<router::Refusal> for IndexError {
    fn from(e: router::Refusal) -> Self {
        IndexError::Unindexable(e.to_string())
    }
}
