//! Computes new placements: which keys, slots or partitions move to which shards.

pub mod balancing;
pub mod key_isolation;
pub mod partition_sizes;
