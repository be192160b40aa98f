//! The passes of the engine, and the parts into which they are divided.

use catalog::{JobId, ShardId, TableId, TableName};

/// What a pass does with the rows. Checkpoints store the numbers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum BulkPass {
    /// Copies them to shadow tables.
    Backfill = 0,
    /// Compares them with shadow tables.
    Verification = 1,
    /// Writes their global index entries.
    IndexBuild = 2,
    /// Checks the values of a unique key across shards.
    KeyCheck = 3,
    /// Finds the index entries that have no row.
    StaleEntries = 4,
    /// Deletes those of a partition.
    PartitionExpiry = 5,
    /// Checks that they are on the right shard.
    PlacementCheck = 6,
    /// Compares them with a replica's.
    ReplicaComparison = 7,
}

impl BulkPass {
    pub(crate) fn activity(self) -> &'static str {
        match self {
            Self::Backfill => "copying",
            Self::Verification => "verifying",
            Self::IndexBuild => "building a global index",
            Self::KeyCheck => "checking a unique key",
            Self::StaleEntries => "looking for stale index entries",
            Self::PartitionExpiry => "deleting rows",
            Self::PlacementCheck => "checking the placement of rows",
            Self::ReplicaComparison => "comparing",
        }
    }
}

/// Identifies a part among those whose checkpoints one job has on one shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct PartId {
    /// The pass.
    pub pass: BulkPass,
    /// The table.
    pub table: TableId,
    /// Tells several parts of the table apart.
    pub number: u16,
}

impl PartId {
    /// Returns the id of a table's only part on a shard.
    pub fn of(pass: BulkPass, table: TableId) -> Self {
        Self {
            pass,
            table,
            number: 0,
        }
    }
}

/// Rows that one worker processes in order.
#[derive(Debug, Clone)]
pub struct BulkPart {
    /// The part's id.
    pub id: PartId,
    /// The shard that has the rows.
    pub shard: ShardId,
    /// The job under which checkpoints are stored. Without one, the part cannot be resumed.
    pub job: Option<JobId>,
    /// How many rows it has.
    pub size: PartSize,
}

/// The size of a part, for the time left.
#[derive(Debug, Clone)]
pub enum PartSize {
    /// The engine does not estimate it.
    Unknown,
    /// That of this table on the shard.
    LikeTable(TableName),
    /// About this many rows.
    Rows(u64),
}
