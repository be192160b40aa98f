//! State for detecting a concurrent commit that moves a running statement's rows to other shards.

use catalog::TableName;
use peers::call::TableBits;
use smallvec::SmallVec;
use txn::key_updates::KeyUpdateClock;

/// The key-update state at the start of a statement.
#[derive(Debug)]
pub(crate) struct MoveWatch {
    /// The statement's sharded tables.
    pub tables: TableBits,
    /// The names of those tables, for error messages.
    pub names: SmallVec<[TableName; 2]>,
    /// A point in time at which no key update on those tables was in progress.
    pub since: KeyUpdateClock,
    /// The isolation level takes gap locks, so no row can enter a range that was read while the locks are
    /// held.
    pub locks_gaps: bool,
}
