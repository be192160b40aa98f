//! Chooses the shards that a query or DML statement runs on.

pub(crate) mod impossible_where;
pub mod lookup;
pub mod partitions;
pub(crate) mod query_planner;
pub mod routine_call;
pub(crate) mod sequences;
pub(crate) mod shard_pruning;
pub(crate) mod temporary_tables;
pub(crate) mod trailing_clauses;
pub(crate) mod unused_views;
