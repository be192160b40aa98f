//! Schema changes, which happen completely or not at all (docs/decisions/schema-changes.md).
//!
//! - `statement` checks a statement, takes its DDL lock, and asks the servers what the planner must know.
//! - `plan` turns that into a list of steps with one point of no return. It is pure.
//! - `machine` decides which step runs, is repeated or is taken back. It is pure too.
//! - `driver` connects the machine to its environment, for a first attempt and for a takeover alike.
//! - `job` is that environment in a real cluster, and `step` has what each step does there.
//!
//! The crate knows no client session. A proxy provides a [`DdlHost`], a [`DdlClient`] and a [`DdlRequester`].

mod altered_table;
mod context;
mod driver;
mod failure;
mod job;
mod machine;
mod plan;
mod report;
#[cfg(test)]
mod simulation;
mod statement;
mod step;
mod text;

pub use context::{CancelOn, DdlClient, DdlContext, DdlHost, DdlRequester, ShardReply};
pub use failure::DdlFailure;
pub use job::ddl_lock::{DdlConflict, wait_for_conflict};
pub use job::takeover::{abandon_job, cancel_job, resume_job};
pub use report::DdlReport;
pub use statement::create_select::{PendingTable, create_pending_table};
pub use statement::drop::drop_tables;
pub use statement::run;
pub use statement::sharding_rule::utc_now;
pub use statement::warnings::warn_of_broken_routines;
pub use text::DdlText;

/// How long a schema change waits for what should take a moment.
const SHORT_WAIT: std::time::Duration = std::time::Duration::from_secs(10);
