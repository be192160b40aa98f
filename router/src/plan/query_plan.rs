//! The plan of a query, UPDATE or DELETE.

use crate::Refusal;
use crate::analyze::Analysis;
use crate::analyze::information_schema::SchemaLookup;
use crate::analyze::instance::TableInstanceId;
use crate::parse::statement_flags::StatementFlags;
use crate::parse::value_source::ValueSource;
use crate::plan::dml::staged_write::{AssignedId, KeyTracking, StagedWrite, TrackedChange};
use crate::plan::dml::write_by_key::WriteByKey;
use crate::plan::locking::lock_order::LockOrder;
use crate::plan::locking::reference_locks::DirectLockPlan;
use crate::plan::routing::impossible_where::ImpossibleCondition;
use crate::plan::routing::lookup::RowLookup;
use crate::plan::routing::routine_call::RoutineTarget;
use crate::plan::select::gather::Gather;
use crate::plan::select::read_plan::ReadPlan;
use catalog::{ShardId, TableName};
use errors::Obstacle;
use smallvec::SmallVec;
use std::sync::Arc;

/// How a statement accesses its tables.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Access {
    /// A non-locking read.
    Read,
    /// A read with FOR UPDATE or a shared lock.
    LockingRead,
    /// Modifies rows.
    Write,
    /// Shows schema or server state.
    Describe,
}

/// A sharded table of a plan, with the conditions on its sharding key that are used for shard pruning.
#[derive(Debug, Clone)]
pub struct KeyedTable {
    /// The table.
    pub table: Arc<catalog::Table>,
    /// Complete key values, if the conditions restrict the key to a list.
    pub points: Option<Vec<SmallVec<[ValueSource; 2]>>>,
    /// Lower and upper bound of the first key column, if the conditions give any.
    pub bounds: Option<(Option<ValueSource>, Option<ValueSource>)>,
    /// Some of `points` may come from a list of rows: `(a, b) IN (...)`.
    pub has_row_list: bool,
}

/// The shards that a plan is routed to.
#[derive(Debug, Clone)]
pub enum Target {
    /// One fixed shard.
    Fixed(ShardId),
    /// Any shard; all return the same result.
    Any,
    /// Every shard, with the same effect (writes to reference tables).
    AllShards,
    /// The shard whose information_schema has the requested rows.
    Schema(SchemaLookup),
    /// The shards selected by the sharding keys of `tables`, plus `unsharded_on`.
    Keyed {
        /// The sharded tables.
        tables: Vec<KeyedTable>,
        /// The shard of the statement's unsharded tables, if it has any.
        unsharded_on: Option<ShardId>,
        /// Why the statement cannot simply be scattered to several shards, if so.
        obstacle: Option<Obstacle>,
        /// Conditions that may make the result empty.
        impossible: Option<Box<ImpossibleConditions>>,
    },
    /// The shard of the sharding key that the statement passes to a routine.
    Routine(Box<RoutineTarget>),
    /// Always a gather: the rows are copied into temporary tables on one shard.
    Gathered,
}

/// Why the connection is pinned to the session after a statement.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Pin {
    /// LOCK TABLES.
    LockedTables,
    /// HANDLER ... OPEN.
    Handler,
    /// CREATE TEMPORARY TABLE.
    TemporaryTables,
}

/// The plan of a query, UPDATE, DELETE or other statement that is routed to shards.
#[derive(Debug, Clone)]
pub struct QueryPlan {
    /// How the statement accesses its tables.
    pub access: Access,
    /// The shards that the statement is routed to.
    pub target: Target,
    /// What the statement requires of its session and connection.
    pub flags: StatementFlags,
    /// The tables that the statement uses, for display.
    pub tables: SmallVec<[TableName; 2]>,
    /// Why the connection is pinned to the session, if it is.
    pub pin: Option<Pin>,
    /// The strategies for combining rows of several shards, if that may be needed.
    pub cross_shard: Option<Box<CrossShardPlan>>,
    /// Row ids or key assignments that may narrow the statement to one shard although `target` does not.
    pub(crate) lookup: Option<Box<RowLookup>>,
    /// The order in which a locking read of a short key list locks its rows.
    pub(crate) lock_order: Option<Box<LockOrder>>,
    /// The AUTO_INCREMENT values that an UPDATE assigns.
    pub assigned_ids: Vec<AssignedId>,
}

/// The strategies for executing a statement that combines rows of several shards.
#[derive(Debug, Clone)]
pub struct CrossShardPlan {
    /// The fallback: a gather into temporary tables on one shard, or the reason why that is impossible.
    pub gather: Result<Gather, Refusal>,
    /// The operators that may run a read instead.
    pub read: ReadPlan,
    /// How changes to the temporary tables are applied to the shards; `None` for a read.
    pub staged: Option<StagedWrite>,
    /// The plan that precedes the staged write of an UPDATE or DELETE.
    pub(crate) by_key: Option<WriteByKey>,
    /// Set if the statement may change a global key.
    pub tracking: Option<KeyTracking>,
    /// How a FOR UPDATE on reference tables may run without a gather.
    pub(crate) direct_locks: Option<DirectLockPlan>,
}

impl CrossShardPlan {
    /// A plan that refuses cross-shard execution with `refusal`.
    pub(super) fn refused(refusal: Refusal) -> Self {
        Self::by(Err(refusal))
    }

    pub(super) fn by(gather: Result<Gather, Refusal>) -> Self {
        Self {
            gather,
            read: ReadPlan::default(),
            staged: None,
            by_key: None,
            tracking: None,
            direct_locks: None,
        }
    }
}

/// The possibly impossible conditions of a statement. If any of them holds, no row matches.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ImpossibleConditions(pub(crate) Vec<ImpossibleCondition>);

impl ImpossibleConditions {
    /// Collects the conditions of a statement; `None` if there are none.
    pub(super) fn of(analysis: &Analysis<'_>, flags: StatementFlags) -> Option<Box<Self>> {
        let all = ImpossibleCondition::of(analysis, flags);
        (!all.is_empty()).then(|| Box::new(Self(all)))
    }
}

/// Shard ids in ascending order.
pub type Shards = SmallVec<[ShardId; 8]>;

impl QueryPlan {
    /// Turns the plan into a read that always runs as a gather.
    pub(super) fn gathered(self, gather: Gather) -> Self {
        self.with_gather(Ok(gather))
    }

    /// Turns the plan into one whose every execution is refused.
    pub(super) fn refused(self, refusal: Refusal) -> Self {
        self.with_gather(Err(refusal))
    }

    fn with_gather(self, gather: Result<Gather, Refusal>) -> Self {
        Self {
            target: Target::Gathered,
            lock_order: None,
            cross_shard: Some(Box::new(CrossShardPlan::by(gather))),
            ..self
        }
    }

    /// How to read the global keys of the statement's rows, if it runs as a tracked write.
    pub fn tracked_change(&self) -> Option<&TrackedChange> {
        match self.cross_shard.as_ref()?.tracking.as_ref()? {
            KeyTracking::Direct(change) => Some(change),
            KeyTracking::Staged | KeyTracking::Optional => None,
        }
    }

    /// True if the statement has a gather or staged write to fall back on.
    pub fn can_gather(&self) -> bool {
        self.cross_shard
            .as_ref()
            .is_some_and(|plan| plan.gather.is_ok())
    }

    /// True if, when routed to a single shard, the statement is sent verbatim and needs no work by the proxy.
    pub fn is_sent_unchanged(&self) -> bool {
        let t = self.flags;
        self.pin.is_none()
            && !(t.uses_session_values() || t.runs_statements || t.loads || t.may_show_sizes)
    }
}

impl KeyedTable {
    /// The key conditions of a table instance; `None` if the table is not sharded.
    pub(crate) fn of(analysis: &Analysis<'_>, id: TableInstanceId) -> Option<Self> {
        analysis.instances[id].sharding()?;
        Some(Self {
            table: analysis.instances[id].table()?.clone(),
            points: analysis.constraints.points(id, analysis.key_width(id)),
            bounds: analysis.constraints.bounds(id),
            has_row_list: analysis.constraints.has_row_list,
        })
    }

    /// A table without conditions on its key.
    pub(crate) fn everywhere(table: Arc<catalog::Table>) -> Self {
        Self {
            table,
            points: None,
            bounds: None,
            has_row_list: false,
        }
    }
}
