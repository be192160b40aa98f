//! The proxy: clients on one side, shards on the other.
//!
//! Layer 3. One worker a core, each with its own runtime, listener, pools and plans; a session lives
//! and dies on its worker. `listener` accepts, `auth` lets in, `session` holds the state, `command` reads
//! commands and has one COM_ per file, `statement` matches a plan, `exec` has one primitive per file,
//! `show` and `ddl` are what the proxy answers and changes by itself.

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
pub use process_state::{LogLevels, Shared, StartsReshards};
pub use server::{Parts, Proxy, check_exposure};
pub use start_error::StartError;
pub use statistics::{Observing, Statistics, Traces};
