//! Builds a table's missing global indexes online, as the last phase of a DDL job. A unique key whose rows
//! turn out to have duplicates is dropped, so that every key in the catalog holds.

use crate::ddl::DdlExecutor;
use crate::ddl::job::ownership::{LeftoverIndexTables, message};
use crate::ddl::job::progress::{ActiveJob, is_transient};
use crate::ddl::lock::ddl_lock::DdlLock;
use crate::registry::Kill;
use crate::session::ExecError;
use catalog::global_index::IndexState;
use catalog::job::{DdlPhase, Effect};
use catalog::{Command, Job, JobKind, JobState, JobTransition, ShardId, Table, TableName};
use errors::number::{ER_DROP_INDEX_FK, ER_ERROR_ON_RENAME, ER_WRONG_AUTO_KEY};
use errors::{Cause, DdlError, ErrorClass, RuleObstacle, WriteError};
use rebalance::global_index::{IndexError, backfill};
use router::plan::ddl::text::alter_table;
use schema::global_index::alter::{demote_key_clauses, drop_key_clause};
use shard::ShardError;
use std::sync::Arc;

/// Codes with which a server refuses to drop an index that a foreign key or AUTO_INCREMENT column needs.
const INDEX_NEEDED_CODES: [u16; 3] = [ER_ERROR_ON_RENAME, ER_WRONG_AUTO_KEY, ER_DROP_INDEX_FK];

/// Unique keys that cannot be enforced across shards.
pub(crate) struct KeyFailure {
    /// The names of the keys.
    pub keys: Vec<String>,
    /// The error for the client, if the statement is taken back entirely.
    pub error: ExecError,
}

impl KeyFailure {
    /// The phase that drops the keys.
    pub(crate) fn into_phase(self) -> DdlPhase {
        let keys = self.keys;
        let why = message(&self.error);
        DdlPhase::DroppingKeys { keys, why }
    }
}

/// The error for a unique key that cannot be enforced across shards.
pub(crate) fn unsupported_key(table: &Table, why: RuleObstacle) -> ExecError {
    let table = table.name.to_string();
    DdlError::UnsupportedUniqueKey { table, why }.into()
}

/// The error that leaves the job to the job runner.
fn interruption(job: &ActiveJob, why: &str) -> ExecError {
    let job = job.id.0;
    let progress = format!("building global indexes: {why}");
    DdlError::JobInterrupted { job, progress }.into()
}

impl DdlExecutor<'_> {
    /// Returns the phase that a job has reached.
    pub(crate) fn phase_of(&self, job: &ActiveJob) -> DdlPhase {
        match self.worker.catalog().jobs.get(&job.id).map(|job| &job.kind) {
            Some(JobKind::Ddl(ddl)) => ddl.phase.clone(),
            _ => DdlPhase::Applying,
        }
    }

    /// Publishes `table` with its missing indexes, fills them, and marks them as public in `table`. Returns
    /// the keys of an index whose values are not unique instead.
    pub(crate) async fn build_indexes(
        &mut self,
        job: &ActiveJob,
        table: &mut Table,
        phase: &DdlPhase,
    ) -> Result<Option<KeyFailure>, ExecError> {
        if !table.has_incomplete_index() {
            return Ok(None);
        }
        let built = async {
            let before = self.worker.catalog();
            let created = self
                .create_index_tables(job, table, IndexState::Building)
                .await?;
            self.publish(job, phase, &*table, &created).await?;
            self.worker.restore_undo_logs(&before, &job.objects).await;
            self.stop_buffering(job).await?;
            self.fill_indexes(job, &table.name).await
        };
        match Box::pin(built).await {
            Ok(None) => {
                let indexes = &mut Arc::make_mut(&mut table.options).global_indexes;
                indexes
                    .iter_mut()
                    .for_each(|index| index.state = IndexState::Public);
                Ok(None)
            }
            Ok(failure) => Ok(failure),
            Err(stop) => Err(self.interrupted(job, stop).await),
        }
    }

    /// Runs the backfill of the table's indexes that are being built.
    async fn fill_indexes(
        &self,
        job: &ActiveJob,
        name: &TableName,
    ) -> Result<Option<KeyFailure>, ExecError> {
        let shared = &self.worker.shared;
        let catalog = self.worker.catalog();
        let table = catalog.tables.get(name).ok_or(DdlError::JobCancelled)?;
        let fill = backfill(
            shared.meta.clone(),
            shared.directory.clone(),
            &catalog,
            table,
            job.id,
        );
        let (keys, error): (Vec<String>, ExecError) = match self.cancellable(fill).await? {
            Ok(()) => return Ok(None),
            Err(IndexError::Transient(why)) => return Err(interruption(job, &why.to_string())),
            Err(IndexError::Duplicate { value, key }) => {
                let shown = if self.worker.flavor.get().mariadb {
                    key.clone()
                } else {
                    format!("{}.{key}", name.table)
                };
                (
                    vec![key],
                    WriteError::DuplicateEntry { value, key: shown }.into(),
                )
            }
            Err(IndexError::Unindexable(why)) => {
                let keys = table.incomplete_keys().map(|key| key.name.clone());
                (
                    keys.collect(),
                    unsupported_key(table, RuleObstacle::Rule { why }),
                )
            }
        };
        Ok(Some(KeyFailure { keys, error }))
    }

    /// Decides what becomes of a job whose index build has stopped, and returns the client's error.
    async fn interrupted(&mut self, job: &ActiveJob, stop: ExecError) -> ExecError {
        let catalog = self.worker.shared.catalog();
        let is_indexing = |j: &&Job| matches!(&j.kind, JobKind::Ddl(d) if !d.phase.is_applying());
        let Some(known) = catalog.jobs.get(&job.id).filter(is_indexing) else {
            return stop;
        };
        if self.client.info.kill_state() != Kill::No {
            // A single server also takes back a killed ALTER TABLE. If this fails, the job is paused.
            let is_running =
                known.state == JobState::Foreground && !self.worker.shared.registry.is_draining();
            if is_running && known.keys_to_drop_on_cancel().is_some() {
                let job = job.id;
                let transition = JobTransition::Cancel { force: false };
                let _ = self.propose(Command::Job { job, transition }).await;
            }
            return stop;
        }
        let goes_on = match &stop {
            ExecError::Error(error) => {
                let is_reported =
                    matches!(error.cause(), Cause::Ddl(DdlError::JobInterrupted { .. }));
                error.class() == ErrorClass::Unavailable && !is_reported
            }
            ExecError::Server(err) => is_transient(err),
            ExecError::Gone => true,
        };
        if goes_on {
            interruption(job, &message(&stop))
        } else {
            stop
        }
    }

    /// Finishes a job, and stores the table with its indexes.
    pub(crate) async fn finish_indexed(
        &mut self,
        job: &ActiveJob,
        table: &Table,
    ) -> Result<(), ExecError> {
        let is_lost = |name: TableName| table.index_tables().all(|kept| kept != name);
        let loses_index = self
            .find(&table.name)
            .is_some_and(|t| t.index_tables().any(is_lost));
        // Its index table is dropped once the job has ended, so no writer may be using it by then.
        if loses_index && !self.is_under_locks() {
            let added_keys = Vec::new();
            self.publish(job, &DdlPhase::Indexing { added_keys }, table, &[])
                .await?;
        }
        self.finish_job(job, Effect::put_indexed_table(table, &[]))
            .await
    }

    /// Ends a job that all shards have applied, from the given phase on.
    pub(crate) async fn complete_indexes(
        &mut self,
        job: &ActiveJob,
        mut table: Table,
        mut phase: DdlPhase,
    ) -> Result<(), ExecError> {
        let recorded = self.phase_of(job);
        let takes_back_all = |keys: &[String]| match &recorded {
            DdlPhase::Indexing { added_keys } => added_keys == keys,
            _ => false,
        };
        // Each round but the last drops a key.
        loop {
            if let DdlPhase::DroppingKeys { keys, .. } = &phase
                && !takes_back_all(keys)
            {
                self.stop_stream(job, keys).await?;
            }
            self.drop_keys(job, &mut table, &phase).await?;
            let Some(failure) = self.build_indexes(job, &mut table, &phase).await? else {
                break;
            };
            match &mut phase {
                DdlPhase::DroppingKeys { keys, .. } => keys.extend(failure.keys),
                _ => phase = failure.into_phase(),
            }
        }
        let DdlPhase::DroppingKeys { keys, why } = phase.clone() else {
            return self.finish_indexed(job, &table).await;
        };
        self.publish(job, &phase, &table, &[]).await?;
        self.abandon_job(job).await?;
        let table = table.name.to_string();
        let keys = keys.join(", ");
        Err(DdlError::UniqueKeyDropped { why, table, keys }.into())
    }

    /// Drops the keys that the phase lists, if any: first in the catalog, so that writers stop using them.
    async fn drop_keys(
        &mut self,
        job: &ActiveJob,
        table: &mut Table,
        phase: &DdlPhase,
    ) -> Result<(), ExecError> {
        let DdlPhase::DroppingKeys { keys, .. } = phase else {
            return Ok(());
        };
        let unique_keys = &mut Arc::make_mut(&mut table.definition).unique_keys;
        unique_keys.retain(|key| !keys.contains(&key.name));
        *table = self
            .worker
            .catalog()
            .without_outdated_options(table.clone());
        self.publish(job, phase, &*table, &[]).await?;
        self.disable_undo_logs(job).await?;
        for (shard, _) in &job.shards {
            let dropped = self.drop_keys_on(*shard, &table.name, keys);
            self.cancellable(dropped).await??;
        }
        Ok(())
    }

    async fn drop_keys_on(
        &self,
        shard: ShardId,
        name: &TableName,
        keys: &[String],
    ) -> Result<(), ShardError> {
        let mut conn = self.connect_privileged(shard).await?;
        let found = schema::read::table(&mut conn, name)
            .await?
            .unwrap_or_default();
        for key in found
            .definition
            .unique_keys
            .iter()
            .filter(|k| keys.contains(&k.name))
        {
            let sql = |clauses: String| alter_table(&name.quoted(), &clauses);
            match conn.run(&sql(drop_key_clause(key))).await {
                Err(ShardError::Server { err, .. }) if INDEX_NEEDED_CODES.contains(&err.code) => {
                    conn.run(&sql(demote_key_clauses(key))).await?
                }
                dropped => dropped?,
            };
        }
        Ok(())
    }

    /// Cancels a job that has only added unique keys, by dropping them, and returns true.
    pub(crate) async fn cancel_index_build(
        &mut self,
        job: &Job,
        leftovers: LeftoverIndexTables,
    ) -> Result<bool, ExecError> {
        let JobKind::Ddl(ddl) = &job.kind else {
            return Ok(false);
        };
        let shards = ddl.shards.clone();
        let objects = job.objects.clone();
        let active = ActiveJob::new(job.id, job.owner, shards, objects, DdlLock::default());
        if leftovers == LeftoverIndexTables::Discard {
            self.discard_index_tables(&active).await;
        }
        let table = job.objects.first().and_then(|name| self.find(name));
        let (Some(keys), Some(table)) = (job.keys_to_drop_on_cancel(), table) else {
            return Ok(false);
        };
        let keys = keys.to_vec();
        let why = "the job was cancelled".to_string();
        let phase = DdlPhase::DroppingKeys { keys, why };
        self.drop_keys(&active, &mut Table::clone(&table), &phase)
            .await?;
        self.abandon_job(&active).await?;
        Ok(true)
    }
}
