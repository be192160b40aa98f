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
mod eligibility;
mod exec;
mod gauges;
mod ids;
mod listener;
mod metrics;
mod moving;
mod plans;
mod pool_size;
mod process_state;
mod published_pools;
mod questions;
mod readers;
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
