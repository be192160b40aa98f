//! Finds the changed rows of a shard without a binlog. A trigger writes their keys to a log table, and an
//! entry is deleted once its row is copied, so the log is its own checkpoint.

use crate::ReshardError;
use crate::catch_up::change_queue::ChangeQueue;
use crate::model::changed_rows::ChangedRows;
use crate::model::moving_table::MovingTable;
use catalog::{Capability, JobId, ShardId, TableId, TableName};
use meta_client::clock::now_ms;
use shard::{EngineCommand, ResumePoint, ServerConn};
use std::convert::Infallible;
use std::rc::Rc;
use std::time::Duration;

/// Entries per table and read.
const BATCH_MAX: usize = 2_000;
/// The pause after empty logs. A cutover waits for one more read.
const POLL_INTERVAL: Duration = Duration::from_millis(10);
const TAKEN_POLL: Duration = Duration::from_millis(1);

fn log_name(job: JobId, table: TableId) -> String {
    format!("changes_{}_{}", job.0, table.0)
}

/// Starts logging the changes of `copy`, which is the serving or the shadow table. Waits for its writers, so
/// every change is either visible afterwards or logged.
pub(crate) async fn start(
    conn: &mut ServerConn,
    job: JobId,
    table: TableId,
    copy: &TableName,
) -> Result<(), ReshardError> {
    let log = log_name(job, table);
    manage(
        conn,
        EngineCommand::StartCapture,
        &[&copy.database, &copy.table, &log],
    )
    .await
}

/// Drops a table's log and triggers, if it has any.
pub(crate) async fn stop(
    conn: &mut ServerConn,
    job: JobId,
    table: TableId,
) -> Result<(), ReshardError> {
    manage(conn, EngineCommand::StopCapture, &[&log_name(job, table)]).await
}

/// Does nothing on a shard with a binlog, which has all changes anyway.
async fn manage(
    conn: &mut ServerConn,
    command: EngineCommand,
    arguments: &[&str],
) -> Result<(), ReshardError> {
    if !conn.has(Capability::Binlog) {
        conn.ask_engine(command, arguments).await?;
    }
    Ok(())
}

/// Takes the changed keys from the queue, and copies their rows.
pub(crate) trait ChangeConsumer {
    /// Returns the error that has stopped it.
    fn check(&self) -> Result<(), ReshardError>;
    /// Waits for the end of its current step.
    async fn finish_step(&self);
}

/// Reads the logs of one shard.
pub(crate) struct ChangeLogReader<C> {
    pub job: JobId,
    pub source: ShardId,
    pub conn: ServerConn,
    pub tables: Rc<Vec<MovingTable>>,
    pub changes: Rc<ChangeQueue>,
    /// The stream that copies the changed rows.
    pub stream: Rc<C>,
}

impl<C: ChangeConsumer> ChangeLogReader<C> {
    /// Reads until an error occurs. The error is delivered through the queue.
    pub(crate) async fn run(mut self) {
        let Err(error) = self.follow().await;
        self.changes.end(error);
    }

    async fn follow(&mut self) -> Result<Infallible, ReshardError> {
        let mut resume = None;
        loop {
            // What has committed before this position is taken is visible to the reads below.
            let position = self.conn.binlog_position().await?.unwrap_or_default();
            let (entries, is_complete) = self.enqueue_entries().await?;
            if is_complete {
                let mut pending = self.changes.pending.borrow_mut();
                let first = resume.get_or_insert_with(|| position.clone());
                // The stream checkpoints its other state only when this changes.
                if !entries.is_empty() {
                    first.clone_from(&position);
                }
                pending.resume = ResumePoint {
                    position: Some(first.clone()),
                    gtids: None,
                };
                pending.reached = position;
            }
            self.changes.notify.notify_one();
            if entries.is_empty() {
                tokio::time::sleep(POLL_INTERVAL).await;
                continue;
            }
            self.wait_until_copied().await?;
            for log_and_ids in entries {
                self.conn
                    .ask_engine(EngineCommand::ForgetChanges, &log_and_ids)
                    .await?;
            }
        }
    }

    /// Queues the oldest entries. Returns each log's name followed by their ids, and true if there are no
    /// more.
    async fn enqueue_entries(&mut self) -> Result<(Vec<Vec<String>>, bool), ReshardError> {
        let mut entries = Vec::new();
        let mut is_complete = true;
        for (n, table) in self
            .tables
            .iter()
            .enumerate()
            .filter(|(_, table)| table.sources.contains(&self.source))
        {
            let log = log_name(self.job, table.id);
            let key = &table.key;
            let arguments = [
                &log,
                &key.logged_columns().len().to_string(),
                &BATCH_MAX.to_string(),
            ];
            let rows = self
                .conn
                .ask_engine(EngineCommand::ReadChanges, &arguments)
                .await?;
            is_complete &= rows.len() < BATCH_MAX;
            let rows = Vec::from_iter(rows.iter().filter_map(|row| row.split_first()));
            let changed = rows.iter().map(|(_, values)| {
                (
                    n,
                    ChangedRows::Row(key.condition_of(&key.literals(values)).into()),
                )
            });
            self.changes
                .enqueue(changed.collect(), (now_ms() / 1000) as u32);
            if !rows.is_empty() {
                entries.push(
                    [log]
                        .into_iter()
                        .chain(rows.iter().map(|(id, _)| id.to_string()))
                        .collect(),
                );
            }
        }
        Ok((entries, is_complete))
    }

    /// Waits until the stream has taken the queued keys, and has finished the step in which it did.
    async fn wait_until_copied(&self) -> Result<(), ReshardError> {
        while self.changes.pending.borrow().count > 0 {
            self.stream.check()?;
            tokio::time::sleep(TAKEN_POLL).await;
        }
        self.stream.finish_step().await;
        self.stream.check()
    }
}
