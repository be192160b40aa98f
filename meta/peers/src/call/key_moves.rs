//! Commits that move rows to other shards, because their sharding keys have changed.

use catalog::{ShardId, TableId};
use serde::{Deserialize, Serialize};

/// Tables, in fixed room: those whose numbers differ by a multiple of [`TableBits::COUNT`] count as one.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableBits(u64);

impl TableBits {
    /// How many tables it keeps apart.
    pub const COUNT: usize = u64::BITS as usize;
    /// Whatever table.
    pub const ALL: Self = Self(u64::MAX);

    /// One more.
    pub fn add(&mut self, table: TableId) {
        self.0 |= 1 << (table.0 % Self::COUNT as u64);
    }

    /// True if it has none.
    pub fn is_empty(self) -> bool {
        self.0 == 0
    }

    /// True if they have one in common.
    pub fn meets(self, other: Self) -> bool {
        self.0 & other.0 != 0
    }

    /// Its places, each below [`TableBits::COUNT`].
    pub fn places(self) -> impl Iterator<Item = usize> {
        (0..Self::COUNT).filter(move |n| self.0 >> n & 1 == 1)
    }
}

/// Such a commit. As a call: it begins once all proxies have answered.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyMove {
    /// The name of its transaction.
    pub gid: String,
    /// Whose rows move.
    pub tables: TableBits,
    /// Where it has branches.
    pub shards: Vec<ShardId>,
}

/// It has ended on all its shards.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyMoveEnded {
    /// The name of its transaction.
    pub gid: String,
}

/// Asks for those that sessions of a proxy are committing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyMovesAsked {}
