//! What a statement may read from replicas, and what it has read and written.

use crate::worker::replica_selection::ReplicaDemand;

/// The use of replicas by the running statement.
#[derive(Debug, Default)]
pub(crate) struct ReplicaUse {
    /// Set while the statement may open connections to replicas.
    pub demand: Option<ReplicaDemand>,
    /// The statement has used a replica.
    pub has_read: bool,
    /// The statement or its transaction may have changed data.
    pub has_written: bool,
    /// The statement keeps what it reads, so the queries that it runs internally need the primary.
    pub needs_primary: bool,
}
