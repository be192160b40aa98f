//! The progress of a DDL job on each shard, and what a retry may infer from it.
//!
//! A shard is recorded as [`ShardProgress::Sent`] before it receives the statement, so a pending shard has
//! certainly not applied it. On a shard marked as sent, an error such as "already exists" means that it has.

use super::ownership::CancelWatch;
use crate::ddl::lock::ddl_lock::DdlLock;
use catalog::job::StreamedDdl;
use catalog::stream::StreamCommand;
use catalog::{Command, JobId, ShardId, ShardProgress, TableName};
use errors::AvailabilityError;
use errors::number::{
    ER_BAD_TABLE_ERROR, ER_CANT_DROP_FIELD_OR_KEY, ER_CONNECTION_KILLED, ER_DB_CREATE_EXISTS,
    ER_DB_DROP_EXISTS, ER_DUP_FIELDNAME, ER_DUP_KEYNAME, ER_FILE_NOT_FOUND, ER_FK_DUP_NAME,
    ER_LOCK_DEADLOCK, ER_LOCK_WAIT_TIMEOUT, ER_NO_SUCH_TABLE, ER_OPTION_PREVENTS_STATEMENT,
    ER_SERVER_SHUTDOWN, ER_TABLE_EXISTS_ERROR, ER_TRG_ALREADY_EXISTS, ER_TRG_DOES_NOT_EXIST,
};
use shard::ShardError;
use shard::commands::ddl_validation::is_data_error;
use std::collections::BTreeMap;
use wire::reply::ErrPacket;

/// Error codes that, when a job is resumed, mean that the statement was already applied.
const ALREADY_APPLIED_CODES: [u16; 12] = [
    ER_DB_CREATE_EXISTS,
    ER_DB_DROP_EXISTS,
    ER_TABLE_EXISTS_ERROR,
    ER_BAD_TABLE_ERROR,
    ER_DUP_FIELDNAME,
    ER_DUP_KEYNAME,
    ER_CANT_DROP_FIELD_OR_KEY,
    ER_NO_SUCH_TABLE,
    ER_FILE_NOT_FOUND,
    ER_TRG_ALREADY_EXISTS,
    ER_TRG_DOES_NOT_EXIST,
    ER_FK_DUP_NAME,
];

/// A DDL job that this session has started or resumed.
pub(crate) struct ActiveJob {
    pub id: JobId,
    /// The incarnation under which this proxy owns the job.
    owner: u64,
    pub shards: Vec<(ShardId, ShardProgress)>,
    /// The shard errors of this attempt.
    pub failures: Vec<ShardError>,
    /// Checksums of the table definition, taken before the statement was sent to each shard.
    pub before: BTreeMap<ShardId, u32>,
    /// An earlier attempt has changed a shard, or may have.
    pub resumed: bool,
    /// The statement is known to be valid, so no shard has to accept it before the others get it.
    pub is_parallel: bool,
    /// Success on the last shards is recorded with the job's next step. Only for a statement whose outcome a
    /// retry can find out.
    pub defers_progress: bool,
    /// The tables or databases that the job changes.
    pub objects: Vec<TableName>,
    /// Keeps other sessions from running DDL on `objects`.
    pub ddl_lock: DdlLock,
    /// Interrupts the statement if an operator cancels the job.
    pub cancel_watch: Option<CancelWatch>,
    /// What a first attempt records for the change stream.
    pub streamed: StreamedDdl,
}

impl ActiveJob {
    pub(crate) fn new(
        id: JobId,
        owner: u64,
        shards: Vec<(ShardId, ShardProgress)>,
        objects: Vec<TableName>,
        ddl_lock: DdlLock,
    ) -> Self {
        let before = shards
            .iter()
            .filter_map(|(shard, progress)| match progress {
                ShardProgress::Sent { before, .. } => Some((*shard, (*before)?)),
                _ => None,
            });
        let mut job = ActiveJob {
            id,
            owner,
            before: before.collect(),
            shards,
            failures: Vec::new(),
            resumed: false,
            is_parallel: false,
            defers_progress: false,
            objects,
            ddl_lock,
            cancel_watch: None,
            streamed: StreamedDdl::default(),
        };
        job.resumed = job.may_have_begun();
        job
    }

    /// Fences a command: it is rejected if another proxy has taken the job over.
    pub(crate) fn as_owner(&self, command: Command) -> Command {
        command.as_job_owner(self.id, self.owner)
    }

    /// Sets the text that the change stream gets, where it is not the one that identifies the job.
    pub(crate) fn stream_as(&mut self, sql: &str) {
        if let Some(statement) = &mut self.streamed.statement {
            statement.text = sql.to_string();
        }
    }

    /// Returns the command that stores [`Self::streamed`] in the catalog.
    pub(crate) fn record_streamed(&self) -> Command {
        let record = StreamCommand::RecordDdl(self.id, self.streamed.clone().into());
        self.as_owner(Command::Stream(record))
    }

    /// Returns all shards in execution order, or none if the job was resumed.
    pub(crate) fn pending(&self) -> Vec<ShardId> {
        if self.resumed {
            Vec::new()
        } else {
            self.shards.iter().map(|(s, _)| *s).collect()
        }
    }

    /// Moves a shard to the front of the execution order.
    pub(crate) fn put_first(&mut self, shard: ShardId) {
        self.shards.sort_by_key(|(s, _)| *s != shard);
    }

    /// The in-doubt state for the shard at index `n`; `last` describes the last known event.
    pub(crate) fn sent(&self, n: usize, last: &str) -> ShardProgress {
        let last = last.to_string();
        let before = self.before.get(&self.shards[n].0).copied();
        ShardProgress::Sent { last, before }
    }

    /// Returns true if any shard has applied the statement.
    pub(crate) fn has_begun(&self) -> bool {
        self.shards.iter().any(|(_, p)| *p == ShardProgress::Done)
    }

    /// Returns the indexes of the shards whose outcome is unknown.
    pub(crate) fn in_doubt(&self) -> Vec<usize> {
        let is_sent = |n: &usize| matches!(self.shards[*n].1, ShardProgress::Sent { .. });
        (0..self.shards.len()).filter(is_sent).collect()
    }

    /// Returns false if it is certain that no shard has applied the statement.
    pub(crate) fn may_have_begun(&self) -> bool {
        self.has_begun() || !self.in_doubt().is_empty()
    }
}

/// Returns true for a server error that a later attempt may avoid: a lock wait timeout, a deadlock, a
/// shutdown, a killed connection or a read-only server.
pub(crate) fn is_transient(err: &ErrPacket) -> bool {
    [
        ER_LOCK_WAIT_TIMEOUT,
        ER_LOCK_DEADLOCK,
        ER_SERVER_SHUTDOWN,
        ER_CONNECTION_KILLED,
        ER_OPTION_PREVENTS_STATEMENT,
    ]
    .contains(&err.code)
}

/// Returns true if a shard has rejected a statement for good.
pub(crate) fn is_final_rejection(error: &ShardError) -> bool {
    matches!(error, ShardError::Server { err, .. } if !is_transient(err))
}

/// Derives the progress of a shard from its response and its previous progress.
pub(crate) fn progress_of<T>(
    job: &ActiveJob,
    shard_index: usize,
    response: &Result<T, ShardError>,
) -> ShardProgress {
    use AvailabilityError::{AccountRefused, Down, Unreachable};
    let Err(error) = response else {
        return ShardProgress::Done;
    };
    let was_sent = matches!(job.shards[shard_index].1, ShardProgress::Sent { .. });
    let is_in_doubt = match error {
        ShardError::Server { err, .. } if was_sent && ALREADY_APPLIED_CODES.contains(&err.code) => {
            return ShardProgress::Done;
        }
        // A data error would have failed the earlier attempt too; a lock timeout says nothing about it.
        ShardError::Server { err, .. } => was_sent && !is_data_error(err),
        ShardError::Unusable(Unreachable { .. } | AccountRefused { .. } | Down { .. }) => was_sent,
        ShardError::Unusable(_) => was_sent || !error.is_exhaustion(),
    };
    if is_in_doubt {
        job.sent(shard_index, &error.to_string())
    } else {
        ShardProgress::Failed(error.to_string())
    }
}

/// Returns true if the same names exist before and after these renames, so that a server would repeat them.
pub(crate) fn exchanges_names(renames: &[(TableName, TableName)]) -> bool {
    // For each name: whether it exists before the first rename, and whether it exists now.
    let mut taken = BTreeMap::new();
    for (from, to) in renames {
        taken.entry(from).or_insert((true, true)).1 = false;
        taken.entry(to).or_insert((false, false)).1 = true;
    }
    taken.values().all(|(before, now)| before == now)
}
