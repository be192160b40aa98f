//! Plans cross-shard writes: INSERT splitting, writes by key, staged writes, and writes through views.

pub mod insert;
pub mod insert_select;
pub mod staged_write;
pub(crate) mod view_dml;
pub mod write_by_key;
