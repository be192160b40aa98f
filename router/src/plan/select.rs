//! Plans cross-shard reads: streaming merges, partial aggregation, and gathers into temporary tables.

pub(crate) mod do_statement;
pub mod filter;
pub mod gather;
pub mod merge;
