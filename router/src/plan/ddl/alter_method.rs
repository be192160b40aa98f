//! Chooses how an ALTER TABLE runs, given what a server has said about it
//! (docs/decisions/schema-changes.md).

/// The least intrusive algorithm with which a server can apply a change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ServerAlgorithm {
    /// Only metadata changes.
    Instant,
    /// The server may read all rows, but allows concurrent writes.
    InPlace,
    /// The server blocks writes while it copies or reads the rows.
    Blocking,
}

/// What is known of a change before it starts.
#[derive(Debug, Clone, Copy)]
pub struct AlterFacts {
    /// The server's algorithm.
    pub algorithm: ServerAlgorithm,
    /// The change may succeed on one shard and fail on another, because of their rows.
    pub may_diverge: bool,
    /// Distributed transactions need undo logs that the change outdates.
    pub outdates_undo_logs: bool,
    /// The table is too large to be changed while statements are buffered, or the client wants no blocking.
    pub must_stay_online: bool,
}

/// How an ALTER TABLE runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AlterMethod {
    /// On all shards at once, while statements are buffered.
    Instant,
    /// On all shards at once. Statements are buffered only until the shards have begun.
    InPlace,
    /// Validated first, and then applied while statements are buffered.
    Small,
    /// As a resharding job with a new definition.
    Rebuild,
    /// Validated first, and then applied with whatever locks the servers take.
    Direct,
}

impl AlterFacts {
    /// Returns the method that disturbs applications least.
    pub fn method(self) -> AlterMethod {
        match self.algorithm {
            ServerAlgorithm::Instant => AlterMethod::Instant,
            _ if !self.must_stay_online => AlterMethod::Small,
            ServerAlgorithm::InPlace if !self.may_diverge && !self.outdates_undo_logs => {
                AlterMethod::InPlace
            }
            _ => AlterMethod::Rebuild,
        }
    }
}

impl AlterMethod {
    /// Returns true if no row can make the statement fail, so that no shard needs to go first.
    pub fn is_parallel(self) -> bool {
        matches!(self, AlterMethod::Instant | AlterMethod::InPlace)
    }
}
