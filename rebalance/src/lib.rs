//! Online resharding: moves rows between shards while applications read and write them.
//!
//! Every affected shard gets shadow tables next to the serving ones. Backfill fills them in primary
//! key order, and catch-up applies the changes found in the binlog. A changed row is read again from its
//! source, so nothing depends on how the binlog encodes values, and every step is idempotent. After
//! verification, cutover briefly buffers statements on the tables, renames the old tables away and the shadow
//! tables in, and commits the new placement to the catalog. During the rollback window the roles are
//! reversed: the old tables are the shadow tables, and are dropped when the window ends.
//!
//! In a *row move*, the shadow tables hold only the rows that change shards, and cutover inserts and deletes
//! these rows instead of renaming tables.
//!
//! [`planning::balancing`] and [`model::affected_shards`] are pure functions: what to move, and which shards
//! that affects. [`state_machine`], also pure, decides a job's next step. [`job::handler`] runs the jobs.

pub(crate) mod backfill;
pub(crate) mod catch_up;
mod context;
pub(crate) mod cutover;
pub mod ddl;
pub mod global_index;
pub mod job;
pub mod model;
pub mod planning;
pub mod preflight;
mod progress;
pub(crate) mod server;
pub mod state_machine;
pub mod stored_objects;
mod verify;

pub use cutover::stream_barrier::streamed_creation;
pub use job::execution::STAGE_NO_ROLLBACK;
pub use model::table_names::MOVE_DATABASE;
pub use server::fencing::fence_deregistered_proxies;
pub use server::settings::{binlog_obstacles, wrong_binlog_variable};

use catalog::TableName;
use catalog::reshard::JobFailure;
use errors::number::{
    ER_LOCK_DEADLOCK, ER_LOCK_NOWAIT, ER_LOCK_WAIT_TIMEOUT, ER_MASTER_FATAL_ERROR_READING_BINLOG,
    ER_UNKNOWN_ERROR,
};
use errors::{AvailabilityError, ClientError, TransactionError};
use meta_client::MetaError;
use shard::ShardError;
use shard::commands::ddl_validation::is_data_error;
use txn::undo::is_killed_by_lock_check;
use wire::reply::ErrPacket;

const LOCK_CONFLICTS: [u16; 3] = [ER_LOCK_WAIT_TIMEOUT, ER_LOCK_DEADLOCK, ER_LOCK_NOWAIT];

/// An error that interrupts a resharding job; the job is retried.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{text}")]
pub struct ReshardError {
    text: String,
    /// The server's error code, if a server refused a statement.
    code: Option<u16>,
    /// The cause is in the binlog and would recur on every retry, so catch-up cannot continue.
    is_permanent: bool,
    /// The SQLSTATE, if a server refused the values of a row.
    data_error: Option<String>,
}

impl ReshardError {
    pub(crate) fn new(text: impl Into<String>) -> Self {
        Self::with_code(text.into(), None)
    }

    fn with_code(text: String, code: Option<u16>) -> Self {
        Self {
            text,
            code,
            is_permanent: false,
            data_error: None,
        }
    }

    /// Creates an error for a binlog event that catch-up cannot get past.
    pub(crate) fn permanent(text: String) -> Self {
        Self {
            is_permanent: true,
            ..Self::new(text)
        }
    }

    /// Turns a server's refusal of a row into the permanent error that ends a rebuild. `row` identifies the
    /// row of `table`, which replaces its `shadow` table in the message. Other errors are returned unchanged.
    pub(crate) fn for_unfit_row(self, table: &TableName, shadow: &TableName, row: &str) -> Self {
        if self.data_error.is_none() || self.is_permanent {
            return self;
        }
        let converted = TableName::new(MOVE_DATABASE, "converted");
        let text = self.text.replace(&shadow.quoted(), &table.quoted());
        let text = text.replace(&converted.quoted(), &table.quoted());
        Self {
            text: format!(
                "{}, for {row} of {table}",
                text.replace(&shadow.table, &table.table)
            ),
            is_permanent: true,
            ..self
        }
    }

    /// Creates the permanent error that ends a rebuild whose rows a single server would refuse like this.
    pub(crate) fn for_rows(err: &ErrPacket) -> Self {
        Self {
            is_permanent: true,
            data_error: Some(String::from_utf8_lossy(&err.sqlstate).into_owned()),
            ..Self::with_code(err.message.clone(), Some(err.code))
        }
    }

    /// Returns the error as the client of a rebuild gets it.
    pub(crate) fn to_failure(&self) -> JobFailure {
        JobFailure {
            code: self.code.unwrap_or(ER_UNKNOWN_ERROR),
            sqlstate: self.data_error.as_deref().unwrap_or("HY000").to_string(),
            message: self.text.trim_end_matches(": cancel the job").to_string(),
        }
    }

    /// Creates an error for a binlog that lacks required changes: the backfill must restart.
    pub(crate) fn binlog_lost(text: String) -> Self {
        Self::with_code(text, Some(ER_MASTER_FATAL_ERROR_READING_BINLOG))
    }

    /// True if the binlog lacks required changes.
    pub(crate) fn is_binlog_lost(&self) -> bool {
        self.code == Some(ER_MASTER_FATAL_ERROR_READING_BINLOG)
    }

    /// Creates a lock conflict error.
    pub(crate) fn in_use(text: String) -> Self {
        Self::with_code(text, Some(LOCK_CONFLICTS[0]))
    }

    /// Prefixes the message with its context.
    pub(crate) fn with_context(mut self, what: &str) -> Self {
        self.text = format!("{what}: {}", self.text);
        self
    }

    /// True if a server refused a statement.
    pub(crate) fn is_refusal(&self) -> bool {
        self.code
            .is_some_and(|c| c != ER_MASTER_FATAL_ERROR_READING_BINLOG)
    }

    /// True for a lock wait timeout or deadlock; an immediate retry may succeed.
    pub(crate) fn is_lock_conflict(&self) -> bool {
        self.code.is_some_and(|c| LOCK_CONFLICTS.contains(&c))
    }
}

impl From<ShardError> for ReshardError {
    fn from(error: ShardError) -> Self {
        let code = match &error {
            ShardError::Server { err, .. } if is_killed_by_lock_check(err.code, &err.message) => {
                let why = ClientError::from(TransactionError::RowInDoubt);
                return Self::in_use(why.to_string());
            }
            ShardError::Server { err, shard } if is_data_error(err) => {
                return Self {
                    data_error: Some(String::from_utf8_lossy(&err.sqlstate).into_owned()),
                    ..Self::with_code(format!("{} on shard {shard}", err.message), Some(err.code))
                };
            }
            ShardError::Server { err, .. } => Some(err.code),
            ShardError::Unusable(_) => None,
        };
        Self::with_code(error.to_string(), code)
    }
}

impl From<AvailabilityError> for ReshardError {
    fn from(e: AvailabilityError) -> Self {
        ReshardError::new(e.to_string())
    }
}

impl From<MetaError> for ReshardError {
    fn from(e: MetaError) -> Self {
        ReshardError::new(e.to_string())
    }
}

impl From<wire::Malformed> for ReshardError {
    fn from(e: wire::Malformed) -> Self {
        ReshardError::new(format!(
            "could not decode a server response or binlog event: {e}"
        ))
    }
}
