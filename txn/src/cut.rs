//! Consistent cuts: moments at which every distributed transaction is visible on all of its shards or on none
//! (docs/decisions/consistent-reads.md).
//!
//! A [`CutCoordinator`] holds the [commit gate](crate::commit_gate) of every proxy, lets its readers take
//! snapshots or read binlog positions, and checks that no in-doubt transaction was partly visible meanwhile.

mod commit_lock;
mod connections;
mod coordinator;
mod error;
mod in_doubt;
mod membership;
mod positions;

pub use commit_lock::CommitLock;
pub use connections::primary;
pub use coordinator::{CutCoordinator, CutScope, CutWindow};
pub use error::CutError;
pub(crate) use in_doubt::committed_among;
pub use membership::ProxyMembership;
pub use positions::{CutPositions, PositionReader};
