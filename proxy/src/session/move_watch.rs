//! A running statement that must not meet a commit which moves its rows to other shards.

use catalog::TableName;
use peers::call::TableBits;
use smallvec::SmallVec;
use txn::key_moves::MoveClock;

/// What such a statement began with.
#[derive(Debug)]
pub(crate) struct MoveWatch {
    /// Its sharded tables.
    pub tables: TableBits,
    /// The same, for people.
    pub names: SmallVec<[TableName; 2]>,
    /// When no move of them was open.
    pub since: MoveClock,
    /// Its isolation level locks gaps: no row comes in where it has read, for as long as its locks hold.
    pub locks_gaps: bool,
}
