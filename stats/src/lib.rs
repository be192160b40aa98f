//! Statement statistics: totals per digest, the slow log, and load history.
//!
//! Layer 0, pure: no clock, runtime or files. All structures use bounded memory. Each worker counts on its
//! own ([`DigestTable`], [`WorkerTotals`]); readers merge the results.

pub mod audit;
pub mod config;
mod digest;
mod digest_report;
mod digest_table;
mod histogram;
mod load;
mod online_value;
mod partitions;
mod sketch;
pub mod slow_log;
mod slow_statement;
mod timestamp;
mod totals;
pub mod trace;

pub use digest::{DISPLAY_BYTES_MAX, Digest, DigestId, ParseDigestError, truncate_for_display};
pub use digest_report::{DigestOrder, DigestReport, DigestView, LATENCY_BITS, ShardTotals};
pub use digest_table::DigestTable;
pub use histogram::{Buckets, Histogram, SharedHistogram};
pub use load::{
    LoadHistory, LoadSecond, LoadTotals, SECONDS_MAX, TOTAL_BITS, WorkerTotals, merge_seconds,
};
pub use online_value::OnlineValue;
pub use partitions::{PartitionKey, PartitionLoad, PartitionTable, merge_partitions};
pub use slow_statement::{ShardTime, SlowRing, SlowStatement};
pub use timestamp::UtcTimestamp;
pub use totals::{Measurement, StatementTotals};
pub use trace::TracedStatement;
