//! Jobs that create, fill and drop the tables of global indexes outside of schema changes.
//!
//! The catalog starts these jobs itself, whenever a change leaves work that no other job is responsible for:
//! after a cutover, an import, or an abandoned schema change. Writers enforce the unique keys meanwhile.

use crate::command::{Command, Rejected};
use crate::definition::TableDefinition;
use crate::global_index::{GlobalIndex, IndexState, Uniqueness};
use crate::job::{Job, JobId, JobKind, JobState, ShardProgress};
use crate::model::{Catalog, ShardId, Table, TableName};
use crate::reshard::{ReshardPhase, ReshardStep};
use crate::table_options::TableOptions;
use crate::table_record::TableRecord;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// What an index job does.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum IndexTask {
    /// Creates the table's missing indexes, and fills those that are being built.
    Build,
    /// Removes stale entries, then continues like `Build`.
    Rebuild,
    /// Drops a detached index table.
    Drop,
}

/// The progress of an index job. The job's first object is its table.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct IndexJob {
    /// What the job does.
    pub task: IndexTask,
    /// The shards whose rows need entries.
    pub shards: Vec<(ShardId, ShardProgress)>,
}

impl IndexJob {
    pub(crate) fn text(&self, objects: &[TableName]) -> String {
        let what = match self.task {
            IndexTask::Build => "build the global indexes of",
            IndexTask::Rebuild => "rebuild the global indexes of",
            IndexTask::Drop => "drop the unused index table",
        };
        let table = objects.first().map(TableName::to_string);
        format!("{what} {}", table.unwrap_or_default())
    }

    pub(crate) fn progress(&self) -> Vec<(ShardId, String)> {
        let text = |(shard, progress): &(ShardId, ShardProgress)| match progress {
            ShardProgress::Sent { last, .. } => (*shard, last.clone()),
            other => (*shard, other.to_string()),
        };
        self.shards.iter().map(text).collect()
    }
}

/// A command that starts or advances an index job.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum IndexCommand {
    /// Starts a job that rebuilds the indexes of a table. Its id is the new catalog's `last_id`.
    Rebuild(TableName),
    /// Adds index tables as detached before they are created, so that they are dropped if the job fails.
    Register(JobId, Vec<TableRecord>),
    /// Adds indexes to the job's table, each with the definition of its registered index table.
    Attach(JobId, Vec<(GlobalIndex, Arc<TableDefinition>)>),
    /// Completes a job: its indexes become public, or its index table leaves the catalog.
    Finish(JobId),
    /// Ends a job with an error, which is kept until the indexes are rebuilt.
    Fail(JobId, String),
}

impl IndexCommand {
    pub(crate) fn audit_text(&self) -> Option<String> {
        match self {
            Self::Rebuild(table) => Some(format!("rebuild the global indexes of {table}")),
            _ => None,
        }
    }
}

impl Table {
    fn uses_index(&self, index: &GlobalIndex) -> bool {
        let mut keys = self.definition.unique_keys.iter();
        keys.any(|key| self.uniqueness(key) == Uniqueness::Indexed(index))
    }
}

impl Job {
    /// Returns true for an index job, which changes no table definition.
    pub fn is_index_job(&self) -> bool {
        matches!(self.kind, JobKind::Index(_))
    }
}

impl Command {
    /// Returns true if the command can change or unlock a table, so that an index job may be due.
    pub(crate) fn may_start_index_jobs(&self) -> bool {
        use ReshardStep::{Cutover, Remove, StartCleanup};
        match self {
            Command::AsJobOwner { command, .. } => command.may_start_index_jobs(),
            Command::JobSteps(steps) => steps.iter().any(Command::may_start_index_jobs),
            Command::Reshard { step, .. } => matches!(step, Cutover { .. } | StartCleanup | Remove),
            Command::Index(command) => !matches!(command, IndexCommand::Rebuild(_)),
            Command::FinishJob { .. }
            | Command::Partition(_)
            | Command::AbandonJob { .. }
            | Command::SetDefinitions { .. } => true,
            _ => false,
        }
    }
}

impl Catalog {
    pub(crate) fn apply_index_command(&mut self, command: &IndexCommand) -> Result<(), Rejected> {
        match command {
            IndexCommand::Rebuild(name) => self.rebuild_indexes(name)?,
            IndexCommand::Register(job, tables) => {
                let objects = &mut self.job_mut(*job)?.objects;
                // The tables of an earlier attempt are released, and then dropped.
                objects.truncate(1);
                objects.extend(tables.iter().map(|t| t.name.clone()));
                for table in tables {
                    self.put_record(table.clone())?;
                    self.change_options(&table.name, |options| options.is_detached = true);
                }
            }
            IndexCommand::Attach(job, indexes) => {
                let (name, _) = self.index_job(*job)?;
                for (index, definition) in indexes {
                    let entries = TableName::new(&name.database, &index.table);
                    let table = self.tables_mut().get_mut(&entries);
                    let table =
                        table.ok_or_else(|| Rejected::Missing(format!("table {entries}")))?;
                    Arc::make_mut(table).definition = definition.clone();
                    self.change_options(&entries, |options| options.is_detached = false);
                    self.change_options(&name, |options| {
                        options.global_indexes.push(index.clone())
                    });
                }
            }
            IndexCommand::Finish(job) => self.end_index_job(*job, None)?,
            IndexCommand::Fail(job, why) => self.end_index_job(*job, Some(why))?,
        }
        Ok(())
    }

    fn index_job(&mut self, id: JobId) -> Result<(TableName, IndexTask), Rejected> {
        let job = self.job_mut(id)?;
        match (&job.kind, job.objects.first()) {
            (JobKind::Index(index), Some(table)) => Ok((table.clone(), index.task)),
            _ => Err(Rejected::Missing(format!("index job {}", id.0))),
        }
    }

    fn rebuild_indexes(&mut self, name: &TableName) -> Result<(), Rejected> {
        let table = self.tables.get(name).cloned();
        let table = table.ok_or_else(|| Rejected::Missing(format!("table {name}")))?;
        if table.indexed_keys().next().is_none() {
            return Err(Rejected::Invalid(format!(
                "{name} has no unique key that needs a global index; see shardctl index list"
            )));
        }
        self.start_index_job(&table, IndexTask::Rebuild)?;
        self.change_options(name, |options| {
            options.index_error = None;
            set_state(options, IndexState::Building);
        });
        Ok(())
    }

    fn end_index_job(&mut self, id: JobId, error: Option<&String>) -> Result<(), Rejected> {
        let (name, task) = self.index_job(id)?;
        if error.is_none() && !self.job_mut(id)?.is_complete() {
            return Err(Rejected::Unfinished(id.0));
        }
        self.jobs.remove(&id);
        match (task, error) {
            // `shardctl inspect` reports a table that stays on the shards.
            (IndexTask::Drop, _) => {
                self.tables_mut().remove(&name);
                self.drop_empty_groups();
            }
            (_, None) => {
                self.change_options(&name, |options| set_state(options, IndexState::Public))
            }
            (_, Some(why)) => {
                self.change_options(&name, |o| o.index_error = Some(why.clone()));
                self.roll_back_rebuild(&name, why);
            }
        }
        Ok(())
    }

    /// Starts the index jobs that are due, for the tables that no other job locks.
    pub(crate) fn start_index_jobs(&mut self) {
        let is_due = |t: &&Arc<Table>| {
            t.options.is_detached || t.options.index_error.is_some() != t.has_incomplete_index()
        };
        for table in Vec::from_iter(self.tables.values().filter(is_due).cloned()) {
            let task = if table.options.is_detached {
                IndexTask::Drop
            } else if table.has_incomplete_index() {
                IndexTask::Build
            } else {
                self.change_options(&table.name, |options| options.index_error = None);
                continue;
            };
            // The end of the job that locks the table leads here again.
            let _ = self.start_index_job(&table, task);
        }
    }

    /// The table itself may be in a resharding job, because a cutover restarts its index job. The tables that
    /// the job writes must not move.
    fn start_index_job(&mut self, table: &Table, task: IndexTask) -> Result<(), Rejected> {
        if let Some(other) = self.jobs.values().find(|job| job.works_on(&table.name)) {
            return Err(Rejected::busy(other, &table.name));
        }
        // A schema change that has detached the table may still be waiting for its last writers.
        let is_near = |job: &&Job| {
            job.objects
                .iter()
                .any(|o| o.database == table.name.database)
        };
        let mut near = self.jobs.values().filter(is_near);
        if let Some(ddl) = near.find(|job| task == IndexTask::Drop && !job.is_index_job()) {
            return Err(Rejected::busy(ddl, &table.name));
        }
        let (written, shards) = match (task, table.sharding()) {
            (IndexTask::Drop, _) | (_, None) => (vec![table.name.clone()], &[][..]),
            (_, Some(sharding)) => (table.index_tables().collect(), sharding.shards()),
        };
        for (id, reshard) in &self.reshards {
            let interferes =
                reshard.spec.changes_shards() || written.iter().any(|t| reshard.moves(t));
            if interferes && !matches!(reshard.phase, ReshardPhase::Cleanup(_)) {
                return Err(reshard.conflict(*id, &table.name));
            }
        }
        self.last_id += 1;
        let shards = shards
            .iter()
            .map(|s| (*s, ShardProgress::Pending))
            .collect();
        let job = Job {
            id: JobId(self.last_id),
            database: Some(table.name.database.clone()),
            objects: vec![table.name.clone()],
            kind: JobKind::Index(IndexJob { task, shards }),
            owner: 0,
            state: JobState::Background,
            origin: Arc::default(),
        };
        self.jobs.insert(job.id, job);
        Ok(())
    }

    /// Adapts a table's indexes to the sharding rule that a cutover has replaced that of `before` with.
    pub(crate) fn adapt_indexes(&mut self, before: &Table) {
        // The job's progress refers to the former placement.
        self.jobs
            .retain(|_, job| !(job.is_index_job() && job.works_on(&before.name)));
        let Some(table) = self.tables.get(&before.name).cloned() else {
            return;
        };
        let indexes = table.options.global_indexes.iter().cloned();
        let (used, unused): (Vec<_>, Vec<_>) = indexes.partition(|index| table.uses_index(index));
        for index in unused {
            let name = TableName::new(&table.name.database, index.table);
            self.change_options(&name, |options| options.is_detached = true);
        }
        let has_new_key = before.sharding().map(|s| &s.key) != table.sharding().map(|s| &s.key);
        self.change_options(&table.name, |options| {
            options.global_indexes = used;
            // The entries still name their rows by the old sharding key.
            if has_new_key {
                set_state(options, IndexState::Building);
            }
        });
    }

    /// Changes the options of the named table, if it exists.
    pub(crate) fn change_options(
        &mut self,
        name: &TableName,
        change: impl FnOnce(&mut TableOptions),
    ) {
        if let Some(table) = self.tables_mut().get_mut(name) {
            change(Arc::make_mut(&mut Arc::make_mut(table).options));
        }
    }
}

fn set_state(options: &mut TableOptions, state: IndexState) {
    for index in &mut options.global_indexes {
        index.state = state;
    }
}
