//! Cross-shard read operators: scatter, merge, partial aggregation, scalar subqueries and gather.

pub(crate) mod gather;
pub(crate) mod internal_query;
pub(crate) mod merge;
pub(crate) mod partial_aggregate;
pub(crate) mod scalar_subquery;
pub(crate) mod scatter;
pub(crate) mod validate;
