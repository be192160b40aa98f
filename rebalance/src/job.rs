//! Schedules resharding jobs and runs them through their phases.

pub(crate) mod cleanup;
pub(crate) mod execution;
pub mod handler;
pub(crate) mod shard_removal;
pub(crate) mod workflow;
