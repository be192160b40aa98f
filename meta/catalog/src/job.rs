//! DDL and import jobs: catalog changes that take several steps and track their progress per shard.

mod ownership;
mod plan;
mod streamed;
mod table_access;

pub use ownership::{JobLease, JobState, JobTransition, JobType};
pub use plan::{PlanPosition, PlanState, PlannedDdl, StoredPlan};
pub use streamed::{StreamedDdl, unnamed_tables};
pub use table_access::{AlterStage, TableAccess};

use crate::index_job::IndexJob;
use crate::model::{ShardId, Table, TableName};
use crate::partition_job::{PartitionJob, PartitionStage};
use crate::table_record::TableRecord;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

/// Job id, never reused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct JobId(pub u64);

/// A request to start a job.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewJob {
    /// The session's current database.
    pub database: Option<String>,
    /// The objects to lock against other jobs: tables, or a database with an empty table name.
    pub objects: Vec<TableName>,
    /// The shards that the job runs on.
    pub shards: Vec<ShardId>,
    /// The kind of job.
    pub kind: NewJobKind,
    /// The incarnation of the proxy that starts the job; 0 if it is not registered yet.
    pub owner: u64,
    /// What another proxy needs to continue the job.
    pub origin: Arc<JobOrigin>,
}

/// The request that started a job, as far as another proxy needs it to continue the job.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobOrigin {
    /// The user who started the job. A DDL job continues with this user's privileges.
    pub user: String,
    /// The statement of a DDL job; `None` if it depends on session state that is not recorded.
    pub statement: Option<String>,
    /// The session variables that differ from their defaults, as SQL values by name.
    pub settings: BTreeMap<String, String>,
    /// True if the job may continue after a takeover without an operator's confirmation.
    pub is_automatic: bool,
}

/// The kind of a new job.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum NewJobKind {
    /// A DDL statement without a stored plan, as the client sent it.
    Ddl(String),
    /// A DDL statement with its plan.
    Planned(PlannedDdl),
    /// An ALTER TABLE in the log of an earlier version, with [`TableAccess::related`].
    Alter(String, Vec<TableName>),
    /// An import of a table that already exists on the shards, with the text of its sharding rule.
    Import(String),
}

/// An unfinished job.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Job {
    /// Job id.
    pub id: JobId,
    /// The current database of the session that started the job.
    pub database: Option<String>,
    /// The objects that are locked against other jobs: tables, or a database with an empty table name.
    pub objects: Vec<TableName>,
    /// The kind of job and its progress.
    pub kind: JobKind,
    /// The incarnation of the proxy that runs the job; 0 if it was not registered.
    pub owner: u64,
    /// What the owner does with the job.
    pub state: JobState,
    /// What another proxy needs to continue the job.
    pub origin: Arc<JobOrigin>,
}

/// The kind of a job, with its progress.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum JobKind {
    /// A DDL statement that runs on each shard of the job.
    Ddl(DdlJob),
    /// An import of a table that already exists on the shards.
    Import(ImportJob),
    /// A build of a table's global indexes, or the removal of an index table.
    Index(IndexJob),
}

/// A resumable DDL job.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DdlJob {
    /// The statement as the client sent it. Sending the same text again resumes the job.
    pub statement: String,
    /// The progress on each shard, in the latest step that sends SQL to them.
    pub shards: Vec<(ShardId, ShardProgress)>,
    /// The plan and the job's position in it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub planned: Option<PlanState>,
    /// The part of the work that the job has reached.
    #[serde(default, skip_serializing_if = "DdlPhase::is_applying")]
    pub phase: DdlPhase,
    /// Set for an ALTER TABLE that buffers statements while it needs the table for itself.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub access: Option<TableAccess>,
    /// Set while the change stream is on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub streamed: Option<Arc<StreamedDdl>>,
}

/// The phase of a DDL job. Only a job that builds global indexes or changes partitions has another than the
/// first.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum DdlPhase {
    /// The shards apply the statement.
    #[default]
    Applying,
    /// The catalog has the new definition, and the table's global indexes are being filled.
    Indexing {
        /// Only earlier versions have filled this in.
        added_keys: Vec<String>,
    },
    /// The job of an earlier version has failed, and drops unique keys that it cannot enforce.
    DroppingKeys {
        /// The names of the keys.
        keys: Vec<String>,
        /// The failure.
        why: String,
    },
    /// The job changes the partitions of a sharding rule, and no definition on the shards.
    Partitions(PartitionJob),
}

impl DdlPhase {
    /// Returns true for the first phase.
    pub fn is_applying(&self) -> bool {
        *self == DdlPhase::Applying
    }
}

/// The progress of a DDL statement on one shard.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ShardProgress {
    /// Not sent yet.
    Pending,
    /// Sent, with an unknown outcome.
    Sent {
        /// Description of the last known state.
        last: String,
        /// Checksum of the affected objects on the shard, taken before the statement was sent.
        before: Option<u32>,
    },
    /// Executed successfully.
    Done,
    /// Rejected by the shard, with its error message.
    Failed(String),
}

/// An import job. It only reads the shards, and either adds the table to the catalog or changes nothing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImportJob {
    /// The text of the sharding rule.
    pub clause: String,
    /// The shards whose rows must match the sharding rule, and whether each has been verified.
    pub shards: Vec<(ShardId, ImportCheck)>,
}

/// The state of an import on one shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum ImportCheck {
    /// Not verified yet.
    Pending,
    /// The shard's rows match the sharding rule.
    Verified,
}

impl fmt::Display for ShardProgress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ShardProgress::Pending => f.write_str("pending"),
            ShardProgress::Sent { last, .. } => write!(f, "sent: {last}"),
            ShardProgress::Done => f.write_str("done"),
            ShardProgress::Failed(why) => write!(f, "failed: {why}"),
        }
    }
}

impl fmt::Display for ImportCheck {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            ImportCheck::Pending => "pending",
            ImportCheck::Verified => "checked",
        })
    }
}

impl NewJob {
    /// Builds the job, with every shard pending.
    pub(crate) fn start(self, id: JobId) -> Job {
        let shards = self.shards.into_iter();
        let ddl = |statement, access| DdlJob {
            statement,
            shards: Vec::from_iter(shards.clone().map(|s| (s, ShardProgress::Pending))),
            planned: None,
            phase: DdlPhase::Applying,
            access,
            streamed: None,
        };
        let access = |stage, related| TableAccess { stage, related };
        let kind = match self.kind {
            NewJobKind::Ddl(statement) => JobKind::Ddl(ddl(statement, None)),
            NewJobKind::Planned(new) => JobKind::Ddl(DdlJob {
                planned: Some(PlanState {
                    plan: new.plan,
                    position: PlanPosition::default(),
                }),
                ..ddl(
                    new.statement,
                    new.related
                        .map(|related| access(AlterStage::Draining, related)),
                )
            }),
            NewJobKind::Alter(statement, related) => {
                JobKind::Ddl(ddl(statement, Some(access(AlterStage::Online, related))))
            }
            NewJobKind::Import(clause) => JobKind::Import(ImportJob {
                clause,
                shards: shards.map(|s| (s, ImportCheck::Pending)).collect(),
            }),
        };
        Job {
            id,
            database: self.database,
            objects: self.objects,
            kind,
            owner: self.owner,
            state: JobState::Foreground,
            origin: self.origin,
        }
    }

    /// Returns the DDL statement, or a description of the import, for the audit log.
    pub fn statement_text(&self) -> String {
        match &self.kind {
            NewJobKind::Ddl(statement) | NewJobKind::Alter(statement, _) => statement.clone(),
            NewJobKind::Planned(new) => new.statement.clone(),
            NewJobKind::Import(clause) => import_text(&self.objects, clause),
        }
    }
}

fn import_text(objects: &[TableName], clause: &str) -> String {
    let names: Vec<_> = objects.iter().map(TableName::to_string).collect();
    format!("import of {} as {clause}", names.join(", "))
}

impl Job {
    /// Returns true if the job locks the table or its database.
    pub fn works_on(&self, table: &TableName) -> bool {
        self.objects.iter().any(|o| o.covers(table))
    }

    /// Returns true for a DDL job that may still change definitions on the shards.
    pub fn changes_definitions(&self) -> bool {
        matches!(&self.kind, JobKind::Ddl(d) if !matches!(d.phase, DdlPhase::Indexing { .. }))
            && self.partition_job().is_none()
    }

    /// Returns the shards that have applied the DDL statement or, with `or_in_doubt`, may have.
    pub fn changed_shards(&self, or_in_doubt: bool) -> Vec<ShardId> {
        let JobKind::Ddl(ddl) = &self.kind else {
            return Vec::new();
        };
        let changed = ddl.shards.iter().filter(|(_, progress)| match progress {
            ShardProgress::Done => true,
            ShardProgress::Sent { .. } => or_in_doubt,
            ShardProgress::Pending | ShardProgress::Failed(_) => false,
        });
        changed.map(|(shard, _)| *shard).collect()
    }

    /// Returns true if the job has completed on every shard.
    pub(crate) fn is_complete(&self) -> bool {
        self.done_shards() == self.progress().len()
    }

    /// Returns the number of shards on which the job has completed.
    pub fn done_shards(&self) -> usize {
        match &self.kind {
            JobKind::Ddl(DdlJob { shards, .. }) | JobKind::Index(IndexJob { shards, .. }) => shards
                .iter()
                .filter(|(_, p)| *p == ShardProgress::Done)
                .count(),
            JobKind::Import(i) => i
                .shards
                .iter()
                .filter(|(_, c)| *c == ImportCheck::Verified)
                .count(),
        }
    }

    /// Returns the DDL statement, or a description of the import, for SHOW DDL JOBS and error messages.
    pub fn statement_text(&self) -> String {
        match &self.kind {
            JobKind::Ddl(d) => d.statement.clone(),
            JobKind::Import(i) => import_text(&self.objects, &i.clause),
            JobKind::Index(i) => i.text(&self.objects),
        }
    }

    /// Returns the progress on each shard as text.
    pub fn progress(&self) -> Vec<(ShardId, String)> {
        match &self.kind {
            JobKind::Ddl(d) => {
                let text = |progress: &ShardProgress| match &d.phase {
                    DdlPhase::Applying => progress.to_string(),
                    DdlPhase::Indexing { .. } => "building global indexes".to_string(),
                    DdlPhase::DroppingKeys { why, .. } => format!("dropping unique keys: {why}"),
                    DdlPhase::Partitions(task) => match task.stage {
                        PartitionStage::Emptying => progress.to_string(),
                        PartitionStage::Publishing => "waiting for all proxies".to_string(),
                    },
                };
                d.shards.iter().map(|(s, p)| (*s, text(p))).collect()
            }
            JobKind::Index(i) => i.progress(),
            JobKind::Import(i) => i.shards.iter().map(|(s, c)| (*s, c.to_string())).collect(),
        }
    }

    /// Records the progress on one shard.
    pub(crate) fn record_progress(&mut self, shard: ShardId, progress: &ShardProgress) {
        match &mut self.kind {
            JobKind::Ddl(DdlJob { shards, .. }) | JobKind::Index(IndexJob { shards, .. }) => {
                for (_, p) in shards.iter_mut().filter(|(s, _)| *s == shard) {
                    p.clone_from(progress);
                }
            }
            JobKind::Import(i) => {
                for (_, checked) in i.shards.iter_mut().filter(|(s, _)| *s == shard) {
                    *checked = progress.into();
                }
            }
        }
    }
}

impl From<&ShardProgress> for ImportCheck {
    fn from(progress: &ShardProgress) -> Self {
        match progress {
            ShardProgress::Done => ImportCheck::Verified,
            ShardProgress::Pending | ShardProgress::Sent { .. } | ShardProgress::Failed(_) => {
                ImportCheck::Pending
            }
        }
    }
}

/// The change to the catalog when a job has completed on every shard.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Effect {
    /// Adds or replaces a table.
    PutTable(Box<TableRecord>),
    /// Adds or replaces a table and its new index tables, and detaches those that it no longer has.
    PutTables(Vec<TableRecord>),
    /// Removes tables, and detaches their index tables.
    DropTables(Vec<TableName>),
    /// Renames tables, in the given order.
    Rename(Vec<(TableName, TableName)>),
    /// Adds a database.
    CreateDatabase {
        /// Database name.
        name: String,
        /// The shard for the database's unsharded tables.
        default_shard: ShardId,
    },
    /// Removes a database and all its tables.
    DropDatabase(String),
    /// Leaves the catalog unchanged.
    Nothing,
}

impl Effect {
    /// Builds the effect that adds or replaces `table`.
    pub fn put_table(table: &Table) -> Effect {
        Effect::PutTable(Box::new(table.into()))
    }

    /// Builds the effect that adds or replaces `table`, and adds its new index tables.
    pub fn put_indexed_table(table: &Table, index_tables: &[Table]) -> Effect {
        let all = [table].into_iter().chain(index_tables);
        Effect::PutTables(all.map(TableRecord::from).collect())
    }
}
