//! DDL jobs that add, drop, truncate or reorganize range and list partitions without moving rows
//! (docs/decisions/partition-management.md).
//!
//! While such a job exists, its tables have a *write fence*: no proxy routes a new row to a key that the job
//! empties or assigns to another shard. The job deletes rows, publishes the new partitions, waits until every
//! proxy reads by them, and lifts the fence.

use crate::command::Rejected;
use crate::group::{Sharding, TableGroup};
use crate::job::{DdlJob, DdlPhase, Job, JobId, JobKind, JobState, NewJob};
use crate::key::KeyValue;
use crate::model::{Catalog, GroupId, Placement, Table, TableName};
use crate::partition_interval::PartitionInterval;
use crate::table_record::TableRecord;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// A change of the partitions of a table group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionChange {
    /// The partitions before the change.
    pub before: TableGroup,
    /// The partitions after the change.
    pub after: TableGroup,
    /// The partitions whose rows are deleted from the job's first table, as indexes into `before`.
    pub emptied: Vec<usize>,
}

impl PartitionChange {
    /// Returns true if the partitions differ afterwards.
    pub fn changes_rule(&self) -> bool {
        !self.before.is_placed_like(&self.after)
    }

    /// Returns true if no existing row can be affected, so that only the catalog changes.
    pub fn is_catalog_only(&self) -> bool {
        let before = self.before.compiled();
        let after = self.after.compiled();
        self.emptied.is_empty() && before.moved_keys(after).is_empty()
    }

    fn affects(&self, key: &[KeyValue]) -> bool {
        let before = self.before.compiled();
        let after = self.after.compiled();
        let partition = before.partition(key);
        partition.is_ok_and(|at| self.emptied.contains(&at))
            || before.shard(key) != after.shard(key)
    }
}

/// Which partitions the tables of a partition job have.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum PartitionStage {
    /// The old ones. Rows are being deleted or searched for.
    Emptying,
    /// The new ones, which some proxy may not know yet.
    Publishing,
}

/// The state of a partition job. Its objects are the named table, then the others that it fences.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionJob {
    /// The change.
    pub change: Arc<PartitionChange>,
    /// The progress.
    pub stage: PartitionStage,
    /// For the expiry of partitions, the highest of their bounds; see `TableOptions::expired_below`.
    pub expires_below: Option<String>,
}

/// A command that manages partitions.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum PartitionCommand {
    /// Starts a job and fences its tables. A change of only the catalog is published at once.
    Start {
        /// The DDL job.
        job: NewJob,
        /// What the job does.
        task: PartitionJob,
        /// `Foreground`, or `Background` for a job that the job runner takes.
        state: JobState,
    },
    /// Gives the job's tables their new partitions.
    Publish(JobId),
    /// Lifts the fence and completes the job. Partitions that were not published stay as they are.
    Finish(JobId),
    /// Sets or removes the INTERVAL option of a table.
    SetInterval(TableName, Option<PartitionInterval>),
}

impl PartitionCommand {
    pub(crate) fn audit_text(&self) -> Option<String> {
        match self {
            Self::Start { job, .. } => Some(job.statement_text()),
            Self::SetInterval(table, Some(_)) => {
                Some(format!("set the partition interval of {table}"))
            }
            Self::SetInterval(table, None) => {
                Some(format!("removed the partition interval of {table}"))
            }
            Self::Publish(_) | Self::Finish(_) => None,
        }
    }
}

impl Job {
    /// Returns the state of a partition job; `None` for any other job.
    pub fn partition_job(&self) -> Option<&PartitionJob> {
        match &self.kind {
            JobKind::Ddl(DdlJob {
                phase: DdlPhase::Partitions(task),
                ..
            }) => Some(task),
            _ => None,
        }
    }
}

impl Table {
    /// Returns true if a partition job keeps rows with this sharding key from being written.
    pub fn is_fenced(&self, key: &[KeyValue]) -> bool {
        let fence = self.options.write_fence.as_ref();
        fence.is_some_and(|change| change.affects(key))
    }
}

impl Catalog {
    pub(crate) fn apply_partition_command(
        &mut self,
        command: &PartitionCommand,
    ) -> Result<(), Rejected> {
        match command {
            PartitionCommand::Start { job, task, state } => {
                self.start_partition_job(job, task, *state)?
            }
            PartitionCommand::Publish(id) => self.publish_partitions(*id)?,
            PartitionCommand::Finish(id) => {
                let (objects, task) = self.partition_job(*id)?;
                self.set_write_fence(&objects, None);
                if let (Some(table), Some(bound)) = (objects.first(), task.expires_below) {
                    self.change_options(table, |options| options.expired_below = Some(bound));
                }
                self.jobs.remove(id);
            }
            PartitionCommand::SetInterval(table, interval) => {
                self.check_unlocked(std::slice::from_ref(table))?;
                if !self.tables.contains_key(table) {
                    return Err(Rejected::Missing(format!("table {table}")));
                }
                self.change_options(table, |options| {
                    options.interval = interval.clone();
                    options.expired_below = None;
                });
            }
        }
        Ok(())
    }

    /// Returns a table that is not among `objects`, but in their table group and one of their databases.
    pub fn other_group_member(&self, objects: &[TableName]) -> Option<TableName> {
        let group_of = |name: &TableName| Some(self.tables.get(name)?.sharding()?.group.id);
        let group = objects.first().and_then(group_of);
        let is_member = |t: &&Arc<Table>| {
            t.sharding().map(|s| s.group.id) == group
                && objects.iter().any(|o| o.database == t.name.database)
        };
        let mut members = self.tables.values().filter(is_member).map(|t| &t.name);
        members.find(|name| !objects.contains(name)).cloned()
    }

    fn start_partition_job(
        &mut self,
        new: &NewJob,
        task: &PartitionJob,
        state: JobState,
    ) -> Result<(), Rejected> {
        self.start_job(new)?;
        let id = JobId(self.last_id);
        let change = &task.change;
        for name in &new.objects {
            let sharding = self.tables.get(name).and_then(|t| t.sharding());
            if !sharding.is_some_and(|s| s.group.is_placed_like(&change.before)) {
                return Err(changed_meanwhile(name));
            }
        }
        let mut shards = change.after.shards().iter();
        if let Some(gone) = shards.find(|shard| !self.shards.contains_key(shard)) {
            return Err(Rejected::Missing(format!(
                "shard {}",
                self.shard_name(*gone)
            )));
        }
        self.job_mut(id)?.state = state;
        self.set_partition_job(id, task.clone())?;
        self.set_write_fence(&new.objects, Some(change));
        if change.is_catalog_only() {
            self.publish_partitions(id)?;
        }
        Ok(())
    }

    fn publish_partitions(&mut self, id: JobId) -> Result<(), Rejected> {
        let (objects, task) = self.partition_job(id)?;
        // A table that has joined the group since is not fenced, and may depend on its colocation.
        if let Some(other) = self.other_group_member(&objects) {
            return Err(changed_meanwhile(&other));
        }
        self.set_partitions(&objects, &task.change.after)?;
        let stage = PartitionStage::Publishing;
        self.set_partition_job(id, PartitionJob { stage, ..task })
    }

    /// Restores the partitions of a job that is abandoned, if it is a partition job, and lifts its fence. The
    /// fence has kept every row where the old partitions expect it.
    pub(crate) fn revert_partition_job(&mut self, id: JobId) -> Result<(), Rejected> {
        let Ok((objects, task)) = self.partition_job(id) else {
            return Ok(());
        };
        if task.stage == PartitionStage::Publishing {
            self.set_partitions(&objects, &task.change.before)?;
        }
        self.set_write_fence(&objects, None);
        Ok(())
    }

    fn partition_job(&self, id: JobId) -> Result<(Vec<TableName>, PartitionJob), Rejected> {
        let job = self.jobs.get(&id);
        let found = job.and_then(|job| Some((job.objects.clone(), job.partition_job()?.clone())));
        found.ok_or_else(|| Rejected::Missing(format!("partition job {}", id.0)))
    }

    fn set_partition_job(&mut self, id: JobId, task: PartitionJob) -> Result<(), Rejected> {
        if let JobKind::Ddl(ddl) = &mut self.job_mut(id)?.kind {
            ddl.phase = DdlPhase::Partitions(task);
        }
        Ok(())
    }

    fn set_write_fence(&mut self, tables: &[TableName], change: Option<&Arc<PartitionChange>>) {
        for table in tables {
            self.change_options(table, |options| options.write_fence = change.cloned());
        }
    }

    /// Moves tables to the table group that has these partitions, which is created if there is none.
    fn set_partitions(&mut self, tables: &[TableName], like: &TableGroup) -> Result<(), Rejected> {
        for name in tables {
            let known = self.tables.get(name);
            let known = known.and_then(|table| Some((table, table.sharding()?.key.clone())));
            let (table, key) = known.ok_or_else(|| changed_meanwhile(name))?;
            let sharding = Sharding::new(key, like.function(), GroupId(0))?;
            self.put_record(TableRecord::from(&Table {
                placement: Placement::Sharded(Box::new(sharding)),
                ..Table::clone(table)
            }))?;
        }
        self.drop_empty_groups();
        Ok(())
    }
}

fn changed_meanwhile(table: &TableName) -> Rejected {
    Rejected::Invalid(format!(
        "the table group of {table} has changed in the meantime; run the statement again"
    ))
}
