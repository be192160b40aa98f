//! Resumable DDL jobs: execution on the shards, progress tracking, and synchronization with the catalog.

pub(crate) mod catalog_refresh;
pub(crate) mod change_stream;
pub(crate) mod epoch_barrier;
pub(crate) mod execution;
pub(crate) mod failure;
pub(crate) mod ownership;
pub(crate) mod partitions;
pub(crate) mod progress;
mod proposals;
mod registration;
pub(crate) mod shard_execution;
pub(crate) mod undo_capture;
mod write_hold;
