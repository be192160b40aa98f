//! Computes new placements: which keys, slots or partitions move to which shards.

pub mod balancing;
pub mod key_isolation;
pub mod partition_sizes;
pub mod rebuild;

use catalog::hash_slot::SLOTS;
use catalog::{InvalidSharding, NoPartition};

/// Why the requested placement cannot be computed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PlacementError {
    /// The list of target shards is empty.
    #[error("no shard is left to take the rows")]
    NoShards,
    /// The values do not form a sharding key.
    #[error(transparent)]
    Key(#[from] InvalidSharding),
    /// The named key column is too narrow for the value.
    #[error("column {0} cannot hold the value {1}")]
    OutOfRange(String, i128),
    /// The key belongs to no partition.
    #[error("{0}")]
    NoPartition(NoPartition),
    /// The table is sharded by a range of something other than one integer.
    #[error(
        "only an integer range can be split around a key: give the table a new rule with the bounds that \
         you want (--rule)"
    )]
    NotIntegerRange,
    /// Slots were named for a table that is not sharded by hash.
    #[error("only tables that are sharded by HASH have slots: use --partition")]
    NotHashed,
    /// The slot range is reversed or exceeds the last slot.
    #[error("there are no slots {0}-{1}: name the first and the last one, from 0 to {max}", max = SLOTS - 1)]
    NoSuchSlots(u16, u16),
}
