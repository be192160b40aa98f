//! Shard connections: login, pooling, pipelining, prepared statements, session reset, KILL and health checks.
//!
//! Layer 1. Everything lives on one worker thread and uses `Rc` and `RefCell`, except health, which all
//! workers read. Forwarded rows are not decoded; callers receive MySQL packets.

pub mod account;
pub mod batch;
pub mod binlog;
mod call_timing;
pub mod conn;
pub mod defaults;
pub mod directory;
pub mod error;
pub mod health;
mod isolation;
mod server_kind;
pub mod login;
mod name_case;
pub mod net;
pub mod latency_baseline;
pub mod pipeline;
pub mod pool;
pub mod prepared;
pub mod profile;
pub mod rows;
pub mod scan;
pub mod read_buffer;
pub mod settings;
mod term;
mod open_threads;
pub mod timeouts;
mod tracked_variables;
pub mod commands;

pub use batch::Batch;
pub use binlog::{BinlogPosition, BinlogStream};
pub use call_timing::{CallStep, ShardCall, ShardCalls};
pub use conn::{ConnClass, ServerConn, TextRow};
pub use defaults::ServerDefaults;
pub use directory::{ShardDirectory, ShardHandle, ShardMap};
pub use error::ShardError;
pub use health::{HealthStatus, HealthTiming, InstanceHealth};
pub use isolation::Isolation;
pub use server_kind::ServerKind;
pub use login::Login;
pub use name_case::NameCase;
pub use net::NetStream;
pub use pipeline::{Pipeline, ReplySlot};
pub use pool::{Lease, PoolCounts, PoolLimits, ShardPool};
pub use profile::Profile;
pub use rows::{COPIED_ROW_BYTES_MAX, RowStream, StreamEnd};
pub use settings::Settings;
pub use term::PrimaryTerm;
pub use timeouts::Timeouts;
pub use commands::disk::DiskSpace;
pub use commands::undo_log::BranchName;
pub use commands::kill::kill_query;
pub use commands::temporary_tables::LACKS_PRIMARY_KEY;
pub use commands::transaction::{Begin, NextTransaction};
pub use commands::warnings::Condition;
