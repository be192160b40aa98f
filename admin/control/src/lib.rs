//! The control plane: executes admin commands and manages shards, shard accounts, imports, inspections and
//! the schema drift check.
//!
//! The admin API (and, later, job drivers) call into this crate, which sees the proxy of its process
//! only as a [`LocalProxy`]. Shard connections stay on the thread that runs these tasks.

pub mod accounts;
mod administrators;
mod advisor;
mod alert_state;
pub mod alerts;
mod backups;
mod capacity;
mod certificates;
mod change_stream;
mod client_name;
mod cluster;
mod connection;
mod controller;
mod definers;
pub mod digest_tables;
mod disks;
mod drift;
mod external_servers;
mod gauges;
mod global_indexes;
mod grants;
mod health;
mod history;
mod host_checks;
mod import;
mod inspection;
pub mod instance_status;
mod instances;
mod job_control;
pub mod last_inspection;
mod lock_waits;
mod management_account;
mod misplaced_rows;
mod name_case;
mod orphans;
pub mod outdated_metadata;
pub mod postgres;
mod probe;
pub mod process_health;
mod promotion;
mod provisioning;
pub mod proxies;
mod random;
mod refusal;
mod reshard;
mod responsiveness;
mod server_errors;
mod server_ownership;
mod server_threads;
pub mod server_variables;
mod shard_config;
mod shard_tables;
mod shard_tasks;
pub mod shards;
mod statistics;
mod status_board;
mod stream_checks;
mod table_refresh;
pub mod traces;
mod traffic;
mod transaction_mode;
mod transactions;

pub use accounts::OwnAccounts;
pub use alert_state::Alerts;
pub use backups::RepositoryCache;
pub use capacity::CapacityBoard;
pub use cluster::{Cluster, EpochWaitError, LocalProxy};
pub use controller::Controller;
pub use gauges::ClusterGauges;
pub use history::ClusterHistory;
pub use import::ImportHandler;
pub use reshard::advice::advise;
pub use sampling::Literals;
pub use shard_config::{
    ConfiguredAccounts, CredentialsError, PostgresConfig, ShardConfig, ShardTiming, instance_logins,
};
pub use statistics::KillError;
pub use status_board::StatusBoard;
