//! Shard connections: login, pooling, pipelining, prepared statements, session reset, KILL and health checks.
//!
//! Layer 1. Everything lives on one worker thread and uses `Rc` and `RefCell`, except health, which all
//! workers read. Forwarded rows are not decoded; callers receive MySQL packets.

pub mod account;
pub mod batch;
pub mod binlog;
pub mod budget;
mod call_timing;
pub mod commands;
pub mod conn;
pub mod defaults;
pub mod directory;
pub mod error;
pub mod gtid;
pub mod health;
mod isolation;
pub mod latency_baseline;
pub mod login;
mod name_case;
pub mod net;
mod open_threads;
pub mod pipeline;
pub mod pool;
mod pooled_threads;
pub mod prepared;
pub mod profile;
pub mod read_buffer;
pub mod replica;
pub mod rows;
pub mod scan;
pub mod semi_sync;
mod server_kind;
pub mod settings;
mod term;
pub mod timeouts;
mod tracked_variables;

pub use batch::Batch;
pub use binlog::{BinlogPosition, BinlogStream, ResumePoint};
pub use call_timing::{CallStep, ShardCall, ShardCalls};
pub use commands::disk::DiskSpace;
pub use commands::engine::EngineCommand;
pub use commands::kill::kill_query;
pub use commands::temporary_tables::LACKS_PRIMARY_KEY;
pub use commands::transaction::{Begin, NextTransaction};
pub use commands::undo_log::BranchName;
pub use commands::warnings::Condition;
pub use conn::{ConnClass, ServerConn, TextRow};
pub use defaults::ServerDefaults;
pub use directory::{ShardDirectory, ShardHandle, ShardLookup, ShardMap};
pub use error::{ShardError, err_packet, packet_of};
pub use gtid::GtidSet;
pub use health::{HealthStatus, HealthTiming, InstanceHealth};
pub use isolation::Isolation;
pub use login::Login;
pub use name_case::NameCase;
pub use net::NetStream;
pub use pipeline::{Pipeline, ReplySlot};
pub use pool::{Lease, PoolCounts, PoolLimits, ShardPool};
pub use pooled_threads::{PooledThread, leased_threads};
pub use profile::Profile;
pub use rows::{COPIED_ROW_BYTES_MAX, RowStream, StreamEnd};
pub use server_kind::ServerKind;
pub use settings::{ACTIVE_ROLE, Settings, WAIT_TIMEOUT};
pub use term::{PrimaryTerm, TermMarker};
pub use timeouts::Timeouts;
