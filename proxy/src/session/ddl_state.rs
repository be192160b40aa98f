//! The state of a running DDL statement, including conflicts with other DDL on the same objects.

use catalog::{Command, JobId, JobLease, JobOrigin, ShardId, TableName};

/// A conflict that makes a DDL statement restart.
#[derive(Debug, Clone)]
pub(crate) enum DdlConflict {
    /// Another session holds the DDL lock on the objects.
    Locked {
        /// The shard on which the lock is held.
        shard: ShardId,
        /// The lock's name, as an SQL expression.
        lock: String,
        /// The locked object, for error messages.
        object: String,
    },
    /// The objects have changed since the statement was planned.
    Changed,
}

/// The state of the running DDL statement.
#[derive(Debug, Default)]
pub(crate) struct DdlState {
    /// The conflict for which the statement must restart, if any.
    pub conflict: Option<DdlConflict>,
    /// Objects that the statement has already changed. Once there are any, it cannot restart and waits in
    /// place.
    pub changed: Vec<TableName>,
    /// Objects whose undo logs the statement has dropped or outdated, even if it then failed.
    pub outdated_undo_logs: Vec<TableName>,
    /// The command that will add the table of CREATE TABLE ... SELECT to the catalog. Until then only this
    /// session sees the table.
    pub filling: Option<Box<Command>>,
    /// What a new job records about the statement.
    pub origin: Option<Box<JobOrigin>>,
    /// The statement is DROP TABLE or DROP VIEW, which starts one job for each object.
    pub is_drop: bool,
    /// The statement changes neither rows nor their format, so the change stream needs no writes held.
    pub keeps_rows: bool,
    /// The statement makes a column AUTO_INCREMENT on several shards, so writes wait until it has ended.
    pub adds_sequence: bool,
    /// The statement has NOWAIT.
    pub has_nowait: bool,
    /// The job that the statement started or resumed last.
    pub lease: Option<JobLease>,
    /// A shard has rejected the statement for a reason that retrying does not remove.
    pub was_rejected: bool,
    /// The job that the job runner has opened this session for. The statement may only resume that job.
    pub background_job: Option<JobId>,
}

impl DdlState {
    /// Resets the state for a new attempt of a statement.
    pub(crate) fn reset(&mut self) {
        *self = DdlState {
            background_job: self.background_job,
            ..DdlState::default()
        };
    }
}

/// The values of `shardwright_online_ddl`.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(crate) enum OnlineDdlMode {
    /// Large tables are rebuilt online, and cut over as soon as they are ready.
    #[default]
    Auto,
    /// Tables of any size are rebuilt online, and wait for `shardctl reshard cutover`.
    Postpone,
}
