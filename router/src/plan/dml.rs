//! Plans cross-shard writes: INSERT splitting, staged writes, and writes through views.

pub mod insert;
pub mod staged_write;
pub(crate) mod view_dml;
