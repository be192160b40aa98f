//! The description of a backup or of a part of the archive. No I/O.
//!
//! A manifest is written after the files that it names, so whatever has a manifest is complete.

use catalog::backup::BackupMethod;
use catalog::{ShardId, TableName};
use serde::{Deserialize, Serialize};
use shard::GtidSet;
use std::collections::BTreeMap;
use std::ops::Range;

/// The longest time between two restore points of one recoverable window, in milliseconds.
pub const WINDOW_GAP_MS: u64 = 60_000;

/// A compressed and possibly encrypted file.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredFile {
    /// The path in the repository.
    pub path: String,
    /// The stored size.
    pub bytes: u64,
    /// The hexadecimal SHA-256 of the stored bytes.
    pub sha256: String,
}

/// A copy of all data of a shard.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BaseCopy {
    /// How the copy was made.
    pub method: BackupMethod,
    /// The name of the instance that was copied.
    pub instance: String,
    /// The GTIDs that the copy contains; `None` if the restored server reports them.
    pub position: Option<String>,
    /// True for an archive of pg_dump. It is the state at the restore point, so no binlog follows.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_postgres: bool,
    /// The content, in order.
    pub files: Vec<StoredFile>,
    /// Which of `files` have only rows. Each can be loaded on its own, once those before the range are.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub row_files: Option<Range<usize>>,
    /// The tables for which a restore considers building the indexes after the rows.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub large_tables: Vec<LargeTable>,
    /// Set if a MariaDB replica can start from this copy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replica_supplement: Option<ReplicaSupplement>,
    /// The shard's count of [divergences](catalog::shard::ReplicationState::divergences) before the copy.
    #[serde(default)]
    pub divergences: u32,
}

/// A table of a logical copy.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LargeTable {
    /// Its name.
    pub name: TableName,
    /// The approximate size of its rows.
    pub bytes: u64,
}

/// What a replica loads in place of a logical copy's accounts, routines and events.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaSupplement {
    /// The statements, in order.
    pub files: Vec<StoredFile>,
    /// The approximate size of the whole copy's statements.
    pub copy_bytes: u64,
}

/// The files of a logical copy, in the three parts of a [dump](dump).
pub(crate) struct DumpParts<'b> {
    pub head: &'b [StoredFile],
    pub rows: &'b [StoredFile],
    pub tail: &'b [StoredFile],
}

impl BaseCopy {
    /// Divides the files. Earlier versions wrote one sequence, which is all head.
    pub(crate) fn parts(&self) -> DumpParts<'_> {
        let divided = self.row_files.clone().and_then(|rows| {
            Some(DumpParts {
                head: self.files.get(..rows.start)?,
                tail: self.files.get(rows.end..)?,
                rows: self.files.get(rows)?,
            })
        });
        divided.unwrap_or(DumpParts {
            head: &self.files,
            rows: &[],
            tail: &[],
        })
    }

    fn all_files(&self) -> impl Iterator<Item = &StoredFile> {
        let supplement = self.replica_supplement.iter();
        self.files.iter().chain(supplement.flat_map(|s| &s.files))
    }

    fn forget_files(&mut self) {
        self.files = Vec::new();
        self.large_tables = Vec::new();
        if let Some(supplement) = &mut self.replica_supplement {
            supplement.files = Vec::new();
        }
    }
}

/// One shard's part of a restore point. GTID sets are in the server's notation.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardPoint {
    /// The shard's name.
    pub name: String,
    /// The transactions of the restore point.
    pub gtids: String,
    /// A copy made between `from` and `gtids`, with which no earlier point is needed.
    pub base: Option<BaseCopy>,
    /// The transactions before `binlog`: those of an earlier cut, or the previous point's `to`.
    pub from: String,
    /// The transactions at the end of `binlog`. On MySQL they can be more than `gtids`.
    pub to: String,
    /// Binlog files, in order.
    pub binlog: Vec<StoredFile>,
}

impl ShardPoint {
    /// Returns the files of the base copy and of the binlog.
    pub fn files(&self) -> impl Iterator<Item = &StoredFile> {
        self.base
            .iter()
            .flat_map(BaseCopy::all_files)
            .chain(&self.binlog)
    }
}

/// A consistent state of the cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestorePoint {
    /// When the cut was taken, in Unix milliseconds. The point has no later commit.
    pub time_ms: u64,
    /// When the cluster was last seen in this state.
    pub until_ms: u64,
    /// The catalog epoch.
    pub epoch: u64,
    /// The metadata: catalog, users and sequences.
    pub state: StoredFile,
    /// The active shards.
    pub shards: BTreeMap<ShardId, ShardPoint>,
}

/// A restore point's place in the history of the cluster. The fields compare in this order, so that a clock
/// decides only between points with the same content.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct HistoryPosition {
    /// It rises with every failover and every new shard, so the transactions of one epoch only grow.
    epoch: u64,
    transactions: u64,
    /// A point follows the base copy and the binlog that it continues.
    lacks_base: bool,
    transactions_before_binlog: u64,
    until_ms: u64,
}

impl RestorePoint {
    pub(crate) fn position(&self) -> HistoryPosition {
        let count = |gtids: &str| gtids.parse().map_or(0, |set: GtidSet| set.count());
        let parts = || self.shards.values();
        HistoryPosition {
            epoch: self.epoch,
            transactions: parts()
                .map(|part| count(&part.gtids))
                .fold(0, u64::saturating_add),
            lacks_base: parts().all(|part| part.base.is_none()),
            transactions_before_binlog: parts()
                .map(|part| count(&part.from))
                .fold(0, u64::saturating_add),
            until_ms: self.until_ms,
        }
    }

    /// True if `time_ms` follows this point without a long pause, and without a step back of the clock.
    pub(crate) fn is_shortly_before(&self, time_ms: u64) -> bool {
        (self.until_ms..=self.until_ms + WINDOW_GAP_MS).contains(&time_ms)
    }

    /// Returns the point's own files.
    pub fn files(&self) -> impl Iterator<Item = &StoredFile> {
        self.shards
            .values()
            .flat_map(ShardPoint::files)
            .chain([&self.state])
    }

    /// True if both points have only binlogs, and `next` continues this one's without a long pause.
    fn is_continued_by(&self, next: &RestorePoint) -> bool {
        let mut pairs = self.shards.values().zip(next.shards.values());
        self.is_shortly_before(next.time_ms)
            && self.shards.keys().eq(next.shards.keys())
            && pairs.all(|(a, b)| a.base.is_none() && b.base.is_none() && a.to == b.from)
    }
}

/// What a manifest describes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ManifestKind {
    /// A full backup that an administrator took. Retention never deletes it.
    #[default]
    Manual,
    /// A full backup that the schedule took.
    Scheduled,
    /// Some minutes of the archive.
    Archive,
}

/// Restore points whose files share a directory, and are deleted together.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    /// The unique name, such as `backup-20270105-020000-3fa1`.
    pub name: String,
    /// A backup has one point.
    pub kind: ManifestKind,
    /// When the first file was begun, in Unix milliseconds.
    pub started_ms: u64,
    /// True if the shards run MariaDB, false for MySQL.
    pub mariadb: bool,
    /// The stored size of all files.
    pub bytes: u64,
    /// The points, oldest first.
    pub points: Vec<RestorePoint>,
}

impl Manifest {
    /// Returns true for a full backup.
    pub fn is_backup(&self) -> bool {
        self.kind != ManifestKind::Archive
    }

    /// Returns the time of the last point, in Unix milliseconds.
    pub fn until_ms(&self) -> u64 {
        self.points
            .last()
            .map_or(self.started_ms, |point| point.until_ms)
    }

    /// Returns the last base copy of a shard from which a replica can start.
    pub(crate) fn replica_source(&self, shard: ShardId) -> Option<(&BaseCopy, &ReplicaSupplement)> {
        self.points.iter().rev().find_map(|point| {
            let base = point.shards.get(&shard)?.base.as_ref()?;
            Some((base, base.replica_supplement.as_ref()?))
        })
    }

    /// Drops the lists of files and merges consecutive points. The result still shows which times can be
    /// restored and what depends on what, in little memory.
    pub(crate) fn summarize(mut self) -> Manifest {
        for mut point in std::mem::take(&mut self.points) {
            for shard in point.shards.values_mut() {
                shard.binlog = Vec::new();
                shard.base.iter_mut().for_each(BaseCopy::forget_files);
            }
            if let Some(earlier) = self.points.pop_if(|last| last.is_continued_by(&point)) {
                point.time_ms = earlier.time_ms;
                for (shard, first) in point.shards.values_mut().zip(earlier.shards.into_values()) {
                    shard.from = first.from;
                }
            }
            self.points.push(point);
        }
        self
    }
}

/// Returns true if the GTID set `outer` has all of `inner`; false if either is malformed.
pub(crate) fn includes(outer: &str, inner: &str) -> bool {
    matches!((outer.parse::<GtidSet>(), inner.parse()), (Ok(outer), Ok(inner)) if outer.contains(&inner))
}
