//! What a DBA orders, carried out: shards and their accounts, imports, inspection, the drift check.
//!
//! Layer 2. The admin port (and later jobs' drivers) asks here; the proxy of the process is known only
//! as a [`LocalProxy`]. Connections to shards live on the thread that runs these tasks.

mod account;
pub mod accounts;
pub mod alerts;
mod cluster;
mod definers;
mod drift;
mod gauges;
mod guests;
mod health;
mod import;
mod inspect;
mod machine;
mod name_case;
mod orders;
mod owner;
mod prepare;
mod probe;
mod promotion;
pub mod proxies;
mod refresh;
mod reshard;
pub mod shards;
mod statistics;
pub mod traces;
mod traffic;
mod transactions;
mod visits;

pub use account::ShardConfig;
pub use accounts::OwnAccounts;
pub use cluster::{Cluster, LocalProxy};
pub use gauges::ClusterGauges;
pub use orders::Orders;
pub use reshard::advice::advise;
