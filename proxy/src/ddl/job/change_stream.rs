//! Publishes DDL in the change stream. A job records its statement before any shard gets it, and the barrier
//! that carries the statement commits with the job's end. So no crash loses or repeats it.

use super::ownership::message;
use super::progress::ActiveJob;
use crate::ddl::DdlExecutor;
use crate::session::ExecError;
use catalog::job::StreamedDdl;
use catalog::stream::{RowOrigin, StreamCommand, StreamStatement};
use catalog::{Catalog, Command, Job, Table};
use errors::DdlError;
use meta_client::MetaError;
use router::plan::ddl::text::SchemaObject;
use std::sync::Arc;

impl DdlExecutor<'_> {
    /// Returns `sql` with the session's context; `None` if the stream is off.
    pub(crate) async fn stream_statement(
        &self,
        sql: &str,
    ) -> Result<Option<StreamStatement>, ExecError> {
        let catalog = self.worker.catalog();
        let Some(stream) = catalog.active_stream() else {
            return Ok(None);
        };
        if !sql.is_ascii() && !self.client.settings.is_utf8() {
            return Err(DdlError::DdlNotUtf8.into());
        }
        // The barrier needs every shard, and writes would be held until it is back.
        if let Some(down) = catalog
            .shards
            .values()
            .find(|shard| !self.worker.is_up(shard.id))
        {
            let shard = down.name.clone();
            return Err(DdlError::StreamNeedsShard { shard }.into());
        }
        let mut conn = self
            .connect_for_ddl(&self.dedicated_login(stream.spec.storage)?)
            .await?;
        Ok(Some(StreamStatement {
            text: sql.to_string(),
            database: self
                .client
                .database
                .on_servers()
                .map(|name| name.to_string()),
            variables: conn.logged_variables(self.worker.flavor.get()).await?,
            time_us: self.time_us(),
        }))
    }

    fn time_us(&self) -> u64 {
        let time = self
            .clock
            .as_deref()
            .or(self.client.settings.all.get("timestamp"));
        let time_s: f64 = time.and_then(|time| time.parse().ok()).unwrap_or_default();
        (time_s * 1e6).round() as u64
    }

    /// Queues what the job has to record for the stream. A resumed job keeps the statement of its first
    /// attempt, because the SQL of a later one depends on what the shards have already.
    pub(crate) fn queue_streamed(&mut self, job: &ActiveJob) {
        if !job.resumed && job.streamed != self.recorded(job) {
            self.queued_progress.push(job.record_streamed());
        }
    }

    fn recorded(&self, job: &ActiveJob) -> StreamedDdl {
        let catalog = self.worker.catalog();
        let streamed = catalog.jobs.get(&job.id).and_then(Job::streamed);
        streamed.cloned().unwrap_or_default()
    }

    /// Proposes a command of the job, and publishes the job's statement with it.
    pub(super) async fn propose_with_statement(
        &mut self,
        job: &ActiveJob,
        command: Command,
    ) -> Result<Arc<Catalog>, ExecError> {
        let Some(statement) = self.recorded(job).statement else {
            return self.propose(command).await;
        };
        let proposed = Box::pin(self.propose_with_barrier(command, statement)).await;
        // Writes are held, so the job must not be paused.
        let interrupted = |error: ExecError| DdlError::JobInterrupted {
            job: job.id.0,
            progress: message(&error),
        };
        Ok(proposed.map_err(interrupted)?)
    }

    async fn propose_with_barrier(
        &mut self,
        command: Command,
        statement: StreamStatement,
    ) -> Result<Arc<Catalog>, ExecError> {
        self.flush_progress().await?;
        let shared = &self.worker.shared;
        let proposed =
            stream::barrier::propose(&*shared.meta, &shared.directory, command, vec![statement]);
        let catalog = proposed.await.map_err(MetaError::from)?;
        self.worker.set_catalog(catalog.clone());
        Ok(catalog)
    }

    /// Gives consumers the empty table of a CREATE TABLE ... SELECT, so that they get its rows too.
    pub(crate) async fn stream_pending_table(
        &mut self,
        job: &mut ActiveJob,
        table: &Table,
    ) -> Result<(), ExecError> {
        if let Some(statement) = job.streamed.statement.take() {
            job.streamed.filling = RowOrigin::of(&self.worker.catalog(), table);
            self.propose_with_barrier(job.record_streamed(), statement)
                .await?;
        }
        Ok(())
    }

    /// Drops the table of a failed CREATE TABLE ... SELECT for consumers, if they have it.
    pub(crate) async fn withdraw_pending_table(
        &mut self,
        job: &mut ActiveJob,
    ) -> Result<(), ExecError> {
        if let (Some(_), Some(name)) = (self.recorded(job).filling, job.objects.first()) {
            let statement = StreamStatement {
                text: SchemaObject::Table.drop_if_exists(&name.quoted()),
                time_us: self.time_us(),
                ..StreamStatement::default()
            };
            job.streamed = StreamedDdl::default();
            self.propose_with_barrier(job.record_streamed(), statement)
                .await?;
        }
        Ok(())
    }

    /// Stops the stream before a job drops keys that its statement has added. The rest of the statement stays
    /// applied, and a replica could not run it.
    pub(crate) async fn stop_stream(
        &mut self,
        job: &ActiveJob,
        keys: &[String],
    ) -> Result<(), ExecError> {
        if self.worker.catalog().is_streaming() {
            let reason = format!(
                "DDL job {} was applied without its unique keys {}",
                job.id.0,
                keys.join(", ")
            );
            self.propose(job.as_owner(Command::Stream(StreamCommand::Stop { reason })))
                .await?;
        }
        Ok(())
    }
}
