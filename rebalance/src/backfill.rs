//! Backfill: copies rows into the shadow tables, with checkpoints and throttling.

pub(crate) mod batch_writer;
pub(crate) mod checkpoint;
pub(crate) mod collisions;
pub(crate) mod commit_wait;
pub(crate) mod conversion;
pub(crate) mod copy_stream;
pub(crate) mod duplicates;
pub(crate) mod row_count;
pub(crate) mod row_diff;
pub(crate) mod setup;
