//! Phase 4: binds the values and the session of one execution to a cached plan, which yields an operator.

pub mod args;
pub mod broadcast;
pub(crate) mod context;
pub mod explain;
pub mod filter;
pub mod gather;
pub mod insert;
pub mod key_set;
pub mod lookup;
pub mod lookup_join;
pub mod merge;
pub mod node;
pub(crate) mod operator;
pub mod parameter_types;
pub mod partial_aggregation;
pub mod partitions;
mod query;
pub mod read;
pub mod reference_locks;
pub mod routine_call;
pub mod row_key;
pub mod scatter;
pub mod schema_tables;
mod shard_pruning;
pub mod staged_write;
pub mod subquery;
pub mod write_by_key;
