//! While the change stream is on, DDL for a routine, event or sequence is a job too. Consumers would
//! otherwise miss it if its proxy died after a shard had applied it.

use crate::ddl::DdlExecutor;
use crate::ddl::job::progress::{ActiveJob, is_transient};
use crate::exec::Run;
use crate::session::{ExecError, ExecResult};
use catalog::job::Effect;
use catalog::{ShardId, ShardProgress, TableName};
use errors::ErrorClass;
use errors::number::{
    ER_EVENT_ALREADY_EXISTS, ER_EVENT_DOES_NOT_EXIST, ER_SP_ALREADY_EXISTS, ER_SP_DOES_NOT_EXIST,
    ER_TABLE_EXISTS_ERROR, ER_UNKNOWN_SEQUENCES,
};
use sql::ObjectName;

/// Error codes that, when a job is resumed, mean that the statement was already applied.
const ALREADY_APPLIED_CODES: [u16; 6] = [
    ER_SP_ALREADY_EXISTS,
    ER_SP_DOES_NOT_EXIST,
    ER_EVENT_ALREADY_EXISTS,
    ER_EVENT_DOES_NOT_EXIST,
    ER_TABLE_EXISTS_ERROR,
    ER_UNKNOWN_SEQUENCES,
];

impl DdlExecutor<'_> {
    /// Starts or resumes the statement's job, if it needs one. A trigger has the job of its table.
    pub(super) async fn start_routine_job(
        &mut self,
        name: &ObjectName,
        shard: ShardId,
        run: Run<'_>,
    ) -> Result<Option<ActiveJob>, ExecError> {
        let cursor = run.cursor(self.client);
        let is_temporary = cursor.is_word_at(1, "TEMPORARY") || cursor.is_word_at(3, "TEMPORARY");
        let kind =
            sql::ddl::routine_kind(cursor).filter(|kind| *kind != "TRIGGER" && !is_temporary);
        let has_job =
            self.worker.catalog().is_streaming() || self.client.ddl.background_job.is_some();
        let Some(kind) = kind.filter(|_| has_job) else {
            return Ok(None);
        };
        let name = self.full_name(name)?;
        let object = TableName::new(
            name.database,
            format!("{} ({kind})", name.table).to_lowercase(),
        );
        let job = self.start_definition_job(vec![object], shard, run).await?;
        self.record_sent(&job, &[0]).await?;
        Ok(Some(job))
    }

    /// Starts a job for a stored program on one shard. Consumers get the statement with its definer.
    pub(super) async fn start_definition_job(
        &mut self,
        objects: Vec<TableName>,
        shard: ShardId,
        run: Run<'_>,
    ) -> Result<ActiveJob, ExecError> {
        let defined = match self.management_login(shard) {
            Some(_) => self.with_definer(run)?,
            None => None,
        };
        let mut job = self
            .start_job(&String::from_utf8_lossy(run.text), objects, &[shard])
            .await?;
        if let Some((_, text)) = defined {
            job.stream_as(&String::from_utf8_lossy(&text));
        }
        Ok(job)
    }

    /// Finishes or abandons the job, or keeps it if the statement's outcome is unknown.
    pub(super) async fn end_routine_job(
        &mut self,
        mut job: ActiveJob,
        done: &ExecResult,
    ) -> Result<(), ExecError> {
        let rejection = match done {
            Ok(outcome) => outcome.error.as_deref(),
            Err(ExecError::Server(err)) => Some(err),
            Err(ExecError::Error(error)) if error.class() != ErrorClass::Unavailable => {
                return self.abandon_unless_begun(&job).await;
            }
            Err(_) => return Ok(()),
        };
        match rejection {
            None => {}
            Some(err) if job.resumed && ALREADY_APPLIED_CODES.contains(&err.code) => {}
            Some(err) if is_transient(err) => return Ok(()),
            Some(_) => return self.abandon_job(&job).await,
        }
        self.record_progress(&mut job, 0, ShardProgress::Done)
            .await?;
        self.finish_job(&job, Effect::Nothing).await
    }
}
