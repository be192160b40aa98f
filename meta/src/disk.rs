//! A node's persistent storage: an indexed log and named blobs, behind one trait with several storage
//! engines.

mod redb_disk;
#[cfg(feature = "sled")]
mod sled_disk;

pub use redb_disk::RedbDisk;
#[cfg(feature = "sled")]
pub use sled_disk::SledDisk;

use std::path::{Path, PathBuf};

/// A storage error.
#[derive(Debug, thiserror::Error)]
#[error("{path}: {what}")]
pub struct DiskError {
    /// The affected file or directory.
    pub path: PathBuf,
    /// The error message.
    pub what: String,
}

impl DiskError {
    /// Builds an error from a path and a message.
    pub fn new(path: &Path, what: impl std::fmt::Display) -> Self {
        Self {
            path: path.to_path_buf(),
            what: what.to_string(),
        }
    }
}

/// The result of a storage operation.
pub type DiskResult<T> = Result<T, DiskError>;

/// When a blob must be durable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Durable {
    /// Before the call returns.
    Now,
    /// No later than the next durable write.
    Later,
}

/// One node's log and blobs. Calls block. Unless stated otherwise, each write is atomic and is durable when
/// the call returns.
pub trait Disk: Send + Sync + 'static {
    /// Appends entries with consecutive indexes.
    fn append(&self, entries: &[(u64, Vec<u8>)]) -> DiskResult<()>;

    /// Returns the existing entries with indexes in `from..to`, in ascending order.
    fn read(&self, from: u64, to: u64) -> DiskResult<Vec<(u64, Vec<u8>)>>;

    /// Returns the last entry.
    fn last(&self) -> DiskResult<Option<(u64, Vec<u8>)>>;

    /// Deletes the entries from index `from` on.
    fn truncate(&self, from: u64) -> DiskResult<()>;

    /// Deletes the entries up to and including index `through`, and writes a blob.
    fn purge(&self, through: u64, name: &str, blob: &[u8]) -> DiskResult<()>;

    /// Writes a blob.
    fn put(&self, name: &str, blob: &[u8], durable: Durable) -> DiskResult<()>;

    /// Reads a blob.
    fn get(&self, name: &str) -> DiskResult<Option<Vec<u8>>>;
}
