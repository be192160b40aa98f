//! Key updates: commits that move rows to other shards because their sharding keys changed.

use catalog::{ShardId, TableId};
use serde::{Deserialize, Serialize};

/// A fixed-size set of tables. Tables whose ids are equal modulo [`TableBits::COUNT`] share a bit.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct TableBits(pub u64);

impl TableBits {
    /// Number of bits.
    pub const COUNT: usize = u64::BITS as usize;
    /// The set of all tables.
    pub const ALL: Self = Self(u64::MAX);

    /// Adds a table.
    pub fn add(&mut self, table: TableId) {
        self.0 |= 1 << (table.0 % Self::COUNT as u64);
    }

    /// Returns the union of both sets.
    pub fn union(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    /// True if the set is empty.
    pub fn is_empty(self) -> bool {
        self.0 == 0
    }

    /// True if the sets share a bit.
    pub fn intersects(self, other: Self) -> bool {
        self.0 & other.0 != 0
    }

    /// Indexes of the set bits, each below [`TableBits::COUNT`].
    pub fn bits(self) -> impl Iterator<Item = usize> {
        (0..Self::COUNT).filter(move |n| self.0 >> n & 1 == 1)
    }
}

/// A commit that moves rows. As a call it announces the commit, which starts once all proxies have replied.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyUpdate {
    /// Global transaction id.
    pub gid: String,
    /// The tables whose rows move.
    pub tables: TableBits,
    /// The shards on which the transaction has branches.
    pub shards: Vec<ShardId>,
}

/// Announces that a key update has ended on all its shards.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyUpdateEnded {
    /// Global transaction id.
    pub gid: String,
}

/// Requests the key updates that a proxy's sessions are committing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyUpdatesRequest {}
