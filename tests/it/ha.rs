//! High availability: replicas, failover, switchover and self-healing, on real servers.

pub mod background_load;
mod change_stream;
mod closed_binlog;
pub mod deployment;
mod disk;
pub mod failover;
pub mod faults;
pub mod frozen_proxy;
mod healing;
pub mod hosts;
mod instances;
pub mod lost_locks;
pub mod overload;
pub mod partitions;
mod polling_proxy;
mod process_health;
pub mod provisioning;
mod replica_reads;
pub mod replication_tls;
mod resharding;
pub mod rotation;
mod schema_changes;
mod stalled_commits;
mod switchover;
pub mod transfers;
pub mod verification;
mod zones;
