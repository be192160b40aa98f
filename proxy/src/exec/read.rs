//! Cross-shard read operators. Each writes its rows to the statement's row sink.

pub(crate) mod broadcast;
pub(crate) mod gather;
pub(crate) mod input;
pub(crate) mod internal_query;
pub(crate) mod lookup_join;
pub(crate) mod merge;
pub(crate) mod partial_aggregate;
pub(crate) mod scatter;
pub(crate) mod subquery;
pub(crate) mod validate;
