//! Shards, networks and clients that fail or overload the proxy.

pub mod cut_connections;
pub mod frozen_shard;
pub mod large_statements;
pub mod overload;
pub mod shard_crash;
