//! The control plane: executes admin commands and manages shards, shard accounts, imports, inspections and
//! the schema drift check.
//!
//! Layer 2. The admin API (and, later, job drivers) call into this crate, which sees the proxy of its process
//! only as a [`LocalProxy`]. Shard connections stay on the thread that runs these tasks.

mod shard_config;
pub mod accounts;
mod alert_state;
pub mod alerts;
mod clock;
mod cluster;
mod connection;
mod definers;
mod drift;
mod gauges;
mod grants;
mod external_servers;
mod health;
mod import;
mod inspection;
mod host_checks;
mod name_case;
mod controller;
mod ownership;
mod provisioning;
mod probe;
mod promotion;
pub mod proxies;
mod random;
mod table_refresh;
mod refusal;
mod reshard;
mod shard_tables;
pub mod shards;
mod statistics;
pub mod traces;
mod traffic;
mod transactions;
mod shard_tasks;

pub use shard_config::ShardConfig;
pub use accounts::OwnAccounts;
pub use alert_state::Alerts;
pub use cluster::{Cluster, LocalProxy};
pub use gauges::ClusterGauges;
pub use controller::Controller;
pub use reshard::advice::advise;
