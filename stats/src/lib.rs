//! Statement statistics: totals per digest, the slow log, and load history.
//!
//! Layer 0, pure: no clock, runtime or files. All structures use bounded memory. Each worker counts on its
//! own ([`DigestTable`], [`WorkerTotals`]); readers merge the results.

pub mod audit;
pub mod config;
mod digest;
mod figures;
mod histogram;
mod load;
mod moment;
mod partitions;
mod sketch;
mod slow;
pub mod slow_log;
mod table;
pub mod trace;
mod view;

pub use digest::{Digest, DigestId, DISPLAY_BYTES_MAX, truncate_for_display};
pub use figures::{StatementTotals, Measurement};
pub use histogram::{Buckets, Histogram, SharedHistogram};
pub use load::{
    LoadHistory, LoadSecond, LoadTotals, SECONDS_MAX, TOTAL_BITS, WorkerTotals, merge_seconds,
};
pub use moment::UtcTimestamp;
pub use partitions::{PartitionKey, PartitionLoad, PartitionTable, merge_partitions};
pub use slow::{ShardTime, SlowRing, SlowStatement};
pub use table::DigestTable;
pub use trace::TracedStatement;
pub use view::{DigestOrder, DigestReport, DigestView, LATENCY_BITS, ShardTotals};
