//! Plans cross-shard reads as trees of operators (docs/decisions/cross-shard-queries.md).

pub mod broadcast;
pub mod gather;
mod join_advice;
pub mod lookup_join;
pub mod merge;
pub mod partial_aggregation;
pub mod read_plan;
pub mod repartition;
pub(crate) mod sql_template;
pub mod strategy;
pub mod subquery;
