//! The bulk engine, which runs every pass over a whole table (docs/decisions/bulk-engine.md).
//!
//! A *pass* has *parts*, usually one per shard. A [`ChunkWorker`] processes one *chunk* of its part at a
//! time, in key order. The [`BulkEngine`] runs the parts in parallel, sizes and throttles their chunks,
//! repeats one that fails, stores checkpoints and reports the progress.

mod checkpoint;
mod chunk_size;
mod delete;
mod engine;
pub mod fingerprint;
mod part;
pub mod primary_key;
mod progress;
mod scan;
mod shards;
pub mod thread;
mod throttle;
mod worker;

pub use checkpoint::{clear_checkpoints, commit_probe, is_complete};
pub use chunk_size::ChunkSize;
pub use delete::ChunkedDelete;
pub use engine::BulkEngine;
pub use part::{BulkPart, BulkPass, PartId, PartSize};
pub use scan::{KeyBound, TableScan, large_column_bytes};
pub use shards::ClusterShards;
pub use throttle::pause_reason;
pub use worker::{ChunkRecovery, ChunkWorker, ProcessedChunk};
