//! The MySQL proxy between clients and shards.
//!
//! Layer 3. There is one worker per core, each with its own runtime, listener, pools and plan cache; a
//! session stays on one worker. `listener` accepts connections, `auth` authenticates them, `session` holds
//! their state, `command` implements one COM_ command per file, `statement` dispatches on the plan, and
//! `exec` has one operator per file. `show` implements SHOW statements and `ddl` schema changes.

mod auth;
mod buffers;
mod command;
pub mod config;
mod ddl;
mod deadlocks;
mod pipeline_eligibility;
mod exec;
mod gauges;
mod auto_increment;
mod listener;
mod metrics;
mod resharded_tables;
mod cached_plan;
mod pool_size;
mod process_state;
mod pool_snapshots;
mod worker_request;
mod reader_accounts;
mod registry;
mod server;
mod session;
mod show;
mod start_error;
mod statement;
mod statistics;
mod traffic;
pub mod users;
mod worker;

pub use gauges::ProxyGauges;
pub use listener::check_free;
pub use metrics::Metrics;
pub use process_state::{LogLevels, Shared, ReshardStarter};
pub use server::{ProxyParts, Proxy, check_exposure};
pub use start_error::StartError;
pub use statistics::{ObservabilityOptions, Statistics, Traces};
