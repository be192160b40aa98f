//! Shard connections: login, pooling, pipelining, prepared statements, session reset, KILL and health checks.
//!
//! Layer 1. Everything lives on one worker thread and uses `Rc` and `RefCell`, except health, which all
//! workers read. Forwarded rows are not decoded; callers receive MySQL packets.

pub mod account;
pub mod batch;
pub mod binlog;
mod calls;
pub mod conn;
pub mod defaults;
pub mod directory;
pub mod error;
pub mod health;
mod isolation;
mod kind;
pub mod login;
mod name_case;
pub mod net;
pub mod pace;
pub mod pipeline;
pub mod pool;
pub mod prepared;
pub mod profile;
pub mod rows;
pub mod scan;
pub mod scratch;
pub mod settings;
mod term;
mod threads;
pub mod timeouts;
mod tracked;
pub mod verbs;

pub use batch::Batch;
pub use binlog::{BinlogPosition, BinlogStream};
pub use calls::{CallStep, ShardCall, ShardCalls};
pub use conn::{ConnClass, ServerConn, TextRow};
pub use defaults::ServerDefaults;
pub use directory::{ShardDirectory, ShardHandle, ShardMap};
pub use error::ShardError;
pub use health::{HealthStatus, HealthTiming, InstanceHealth};
pub use isolation::Isolation;
pub use kind::ServerKind;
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
pub use verbs::disk::DiskSpace;
pub use verbs::kept::BranchName;
pub use verbs::kill::kill_query;
pub use verbs::temporary_tables::LACKS_PRIMARY_KEY;
pub use verbs::transaction::{Begin, NextTransaction};
pub use verbs::warnings::Condition;
