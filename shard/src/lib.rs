//! Connections to shards: log in, lease, share, prepare, reset, kill, watch.
//!
//! Layer 1. Everything here lives on one thread (a worker's) and is `Rc` and `RefCell`, except health,
//! which all workers read. Rows are never decoded; what goes up are MySQL packets.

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
pub use binlog::{LogPosition, LogStream};
pub use calls::{CallStep, ShardCall, ShardCalls};
pub use conn::{ConnClass, ServerConn, TextRow};
pub use defaults::ServerDefaults;
pub use directory::{ShardDirectory, ShardHandle, ShardMap};
pub use error::ShardError;
pub use health::{Answers, HealthTiming, InstanceHealth};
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
