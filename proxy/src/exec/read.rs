//! Cross-shard read operators. Each writes its rows to the statement's row sink.

mod abort;
mod aggregate;
pub(crate) mod broadcast;
pub(crate) mod gather;
pub(crate) mod input;
pub(crate) mod internal_query;
mod limit;
pub(crate) mod lookup_join;
pub(crate) mod merge;
mod output;
pub(crate) mod partial_aggregate;
pub(crate) mod repartition;
mod row_layout;
pub(crate) mod scatter;
mod sort;
pub(crate) mod subquery;
pub(crate) mod validate;
pub(crate) mod value;
