//! The plan of a schema change, and the pure planners that build it from a statement, the catalog, and what
//! the servers have said.

pub(crate) mod alter;
pub(crate) mod catalog_change;
pub(crate) mod database;
pub(crate) mod description;
pub(crate) mod partition;
pub(crate) mod shard_statement;
pub(crate) mod stored_object;
pub(crate) mod table;
#[cfg(test)]
pub(crate) mod tests;
pub(crate) mod write_hold;

use catalog::job::Effect;
use catalog::routine::RoutineId;
use catalog::{Capability, Catalog, ShardId, TableDefinition, TableName};
use catalog_change::CatalogChange;
use serde::{Deserialize, Serialize};
use shard_statement::{Resend, ShardStatement};
use std::sync::Arc;
use write_hold::{WriteHold, base_tables};

/// The objects that a job locks, and the shards that it changes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct JobScope {
    /// Tables, views, stored programs, or a database with an empty table name.
    pub objects: Vec<TableName>,
    /// The first one has the DDL lock.
    pub shards: Vec<ShardId>,
}

/// One idempotent part of a schema change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Step {
    /// Waits until no proxy plans statements without knowing of the job.
    Announce,
    /// Buffers new statements until open transactions have ended, and starts the plan's write hold.
    Drain,
    /// Drops the undo logs of the job's tables. Statements stay buffered if `buffers`.
    DisableUndoLogs { buffers: bool },
    /// Ends the buffering after a delay, while the next steps run.
    ReleaseStatements { after_ms: u64 },
    /// Adapts the views and routines that use a name which is about to become a table.
    AdaptDependents {
        table: TableName,
        spread: Option<TableSpread>,
    },
    /// Gives the shard accounts of all proxies access to a new database.
    GrantDatabase(String),
    /// Gives the job's database the default collation that it has on this shard.
    CopyCollation(ShardId),
    /// Checks that every row has a value in a column that becomes AUTO_INCREMENT.
    CheckIds(String),
    /// Checks that no shard has a row of this table.
    CheckEmpty(TableName),
    /// Raises the sequence of this table above the ids that it has received.
    RaiseSequence(TableName),
    /// Sorts the rows of a table without a primary key, so that replicas number them as their primary does.
    SortRows,
    /// Checks that the rows of all shards fit the new definition.
    Validate(alter::RowValidation),
    /// Drops global indexes, given by their tables; writers search all shards until they are rebuilt.
    DetachIndexes {
        table: TableName,
        indexes: Vec<String>,
    },
    /// Drops the triggers that refuse direct inserts into these tables.
    DropInsertFences(Vec<TableName>),
    /// Makes MariaDB read the triggers of the job's table again, before one of them is dropped.
    ReloadTriggers,
    /// Stops the calls of a routine.
    SuspendRoutine(RoutineId),
    /// Copies a routine, or its absence, from its database's default shard to the others and the catalog.
    CopyRoutine(RoutineId),
    /// Sends SQL to shards.
    Execute(ShardStatement),
    /// Reads the new table or view from a shard, checks it, and creates its index tables.
    Describe,
    /// Gives the table's sequence the AUTO_INCREMENT value of the shards.
    AdjustSequence { may_lower: bool },
    /// Restarts the sequence of a truncated table if it has no values left.
    ResetExhaustedSequence,
    /// Lets the client write the rows of CREATE TABLE ... SELECT.
    Fill,
    /// Gives the catalog and the change stream the change, while the job goes on.
    Publish,
    /// Writes the rows again, for the replicas and consumers that have numbered them otherwise.
    RepublishRows,
    /// Fills the table's new global indexes. With `before`, that proves the keys unique, and the inverse
    /// gives the catalog this definition back.
    BuildIndexes {
        before: Option<Arc<TableDefinition>>,
    },
    /// Checks that the rows of the partitions may be deleted.
    CheckPartitions,
    /// Deletes the rows of the partitions.
    DeleteRows,
    /// Gives the catalog the new partitions, unless a table has rows that they would not find.
    PublishPartitions,
    /// Ends the job, and publishes the change unless [`Step::Publish`] has done so.
    Finish,
}

/// How the rows of a table on several shards are distributed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum TableSpread {
    Sharded,
    Replicated,
}

impl Step {
    pub(crate) fn has_inverse(&self) -> bool {
        match self {
            Step::Execute(statement) => statement.inverse.is_some(),
            Step::Publish
            | Step::RepublishRows
            | Step::DeleteRows
            | Step::PublishPartitions
            | Step::Finish => false,
            _ => true,
        }
    }

    pub(crate) fn statement(&self) -> Option<&ShardStatement> {
        match self {
            Step::Execute(statement) => Some(statement),
            _ => None,
        }
    }
}

/// Everything that a proxy needs to run a schema change, or to take it over.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SchemaPlan {
    pub scope: JobScope,
    /// The last one is [`Step::Finish`].
    pub steps: Vec<Step>,
    pub change: CatalogChange,
    /// What consumers of the change stream get; `None` if they must not see the change.
    pub streamed: Option<String>,
    /// Set if the job buffers statements: the tables besides its own for which it does.
    pub related: Option<Vec<TableName>>,
    pub hold: WriteHold,
    /// The seconds of a WAIT or NOWAIT clause.
    pub lock_wait_s: Option<u64>,
    /// False if a statement should not take effect long after its client has lost the connection.
    pub outlasts_client: bool,
}

impl SchemaPlan {
    /// Returns the index of the first step without an inverse.
    pub(crate) fn point_of_no_return(&self) -> usize {
        let first = self.steps.iter().position(|step| !step.has_inverse());
        first.unwrap_or(self.steps.len())
    }

    /// Returns the job's first object: its table, if it has one.
    pub(crate) fn subject(&self) -> TableName {
        let first = self.scope.objects.first().cloned();
        first.unwrap_or_else(|| TableName::new("", ""))
    }

    /// Returns true if a proxy that takes the job over may go on without asking anybody.
    pub(crate) fn is_automatic(&self) -> bool {
        let mut statements = self.steps.iter().filter_map(Step::statement);
        self.outlasts_client && statements.all(|statement| statement.resend == Resend::Safe)
    }

    fn push(&mut self, step: Step) {
        self.steps.push(step);
    }

    fn execute(&mut self, statement: ShardStatement) {
        self.push(Step::Execute(statement));
    }

    fn finish(mut self, change: CatalogChange) -> Self {
        self.push(Step::Finish);
        self.change = change;
        self
    }

    fn finish_with(self, effect: Effect) -> Self {
        self.finish(CatalogChange::Fixed(effect))
    }
}

/// What a statement does to the rows of its tables.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum RowEffect {
    /// Neither rows nor their format change.
    Kept,
    /// Rows that are written meanwhile would precede the statement in the change stream.
    Changed,
}

/// What every planner knows.
#[derive(Clone, Copy)]
pub(crate) struct DdlPlanner<'a> {
    pub catalog: &'a Catalog,
    /// The session holds LOCK TABLES, which keeps other statements away already.
    pub is_under_locks: bool,
}

impl DdlPlanner<'_> {
    fn empty_plan(self, scope: JobScope, streamed: Option<&str>) -> SchemaPlan {
        SchemaPlan {
            scope,
            steps: vec![Step::Announce],
            change: CatalogChange::Fixed(Effect::Nothing),
            streamed: streamed.map(str::to_string),
            related: None,
            hold: WriteHold::default(),
            lock_wait_s: None,
            outlasts_client: true,
        }
    }

    /// Starts a plan with the steps that precede any change of the shards. Reads go on meanwhile.
    fn begin(self, scope: JobScope, streamed: Option<&str>, rows: RowEffect) -> SchemaPlan {
        let mut plan = self.empty_plan(scope, streamed);
        let objects = plan.scope.objects.clone();
        if base_tables(self.catalog, &objects).next().is_none() {
            return plan;
        }
        if rows == RowEffect::Changed && self.catalog.is_streaming() {
            plan.hold = WriteHold::of(self.catalog, &objects, &[]);
            plan.related = Some(plan.hold.other_tables(self.catalog, &objects));
            plan.push(Step::Drain);
        }
        plan.push(Step::DisableUndoLogs { buffers: false });
        plan
    }

    /// Groups shards so that each group gets a statement at once. Adapters come last, because they copy the
    /// definition of the dialect shard.
    fn in_parallel(self, shards: &[ShardId]) -> Vec<Vec<ShardId>> {
        let is_native = |shard: &ShardId| self.catalog.shard_has(*shard, Capability::NativeSql);
        let (native, adapted): (Vec<_>, Vec<_>) = shards.iter().copied().partition(is_native);
        let groups = [native, adapted].into_iter();
        groups.filter(|group| !group.is_empty()).collect()
    }

    /// Like [`Self::in_parallel`], after one shard alone has shown that the statement is valid.
    fn first_alone(self, scope: &JobScope) -> Vec<Vec<ShardId>> {
        let mut shards = scope.shards.clone();
        // Only that shard can reject the statement because of its foreign key.
        let referencing =
            router::plan::ddl::steps::referencing_table_shard(self.catalog, &scope.objects);
        shards.sort_by_key(|shard| Some(*shard) != referencing);
        let Some((first, rest)) = shards.split_first() else {
            return Vec::new();
        };
        [vec![vec![*first]], self.in_parallel(rest)].concat()
    }
}
