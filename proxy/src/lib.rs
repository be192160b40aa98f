//! The proxy: clients on one side, shards on the other.
//!
//! Layer 3. One worker a core, each with its own runtime, listener, pools and plans; a session lives
//! and dies on its worker. `listener` accepts, `auth` lets in, `session` holds the state, `command` reads
//! commands and has one COM_ per file, `exec` follows a statement from top to bottom and has one
//! primitive per file, `show` and `ddl` are what the proxy answers and changes by itself.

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
mod plans;
mod registry;
mod server;
mod session;
mod show;
mod statistics;
mod traffic;
pub mod users;
mod worker;

pub use gauges::ProxyGauges;
pub use metrics::Metrics;
pub use server::{LogLevels, Parts, Proxy, Shared, StartError, StartsReshards};
pub use statistics::{Observing, Statistics, Traces};
