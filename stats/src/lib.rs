//! Statement statistics: totals per digest, the slow log, and load history.
//!
//! Layer 0, pure: no clock, runtime or files. All structures use bounded memory. Each worker counts on its
//! own ([`DigestTable`], [`WorkerTotals`]); readers merge the results.

pub mod audit;
pub mod config;
mod digest;
mod totals;
mod histogram;
mod load;
mod timestamp;
mod partitions;
mod sketch;
mod slow_statement;
pub mod slow_log;
mod digest_table;
pub mod trace;
mod digest_report;

pub use digest::{Digest, DigestId, DISPLAY_BYTES_MAX, truncate_for_display};
pub use totals::{StatementTotals, Measurement};
pub use histogram::{Buckets, Histogram, SharedHistogram};
pub use load::{
    LoadHistory, LoadSecond, LoadTotals, SECONDS_MAX, TOTAL_BITS, WorkerTotals, merge_seconds,
};
pub use timestamp::UtcTimestamp;
pub use partitions::{PartitionKey, PartitionLoad, PartitionTable, merge_partitions};
pub use slow_statement::{ShardTime, SlowRing, SlowStatement};
pub use digest_table::DigestTable;
pub use trace::TracedStatement;
pub use digest_report::{DigestOrder, DigestReport, DigestView, LATENCY_BITS, ShardTotals};
