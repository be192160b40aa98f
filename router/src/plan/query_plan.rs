//! Query plans, and their routing: binding the values of one execution to a plan yields an operator.

use crate::Refusal;
use crate::analyze::Analysis;
use crate::analyze::information_schema::SchemaLookup;
use crate::args::{Args, ValueSource};
use crate::plan::dml::staged_write::{KeyTracking, StageRoute, StagedWrite, TrackedChange};
use crate::plan::locking::key_locks::KeyLockRoute;
use crate::plan::locking::reference_locks::DirectLockPlan;
use crate::plan::routing::impossible_where::ImpossibleCondition;
use crate::plan::routing::lookup::{LookupRoute, RowLookup};
use crate::plan::routing::routine_call::RoutineTarget;
use crate::plan::select::broadcast::BroadcastRoute;
use crate::plan::select::gather::{Gather, GatherRoute};
use crate::plan::select::lookup_join::LookupJoinRoute;
use crate::plan::select::merge::{Merge, MergeRoute};
use crate::plan::select::partial_aggregation::PartialRoute;
use crate::plan::select::read_plan::ReadPlan;
use crate::plan::select::strategy::{PlanChoice, Strategy};
use crate::plan::select::subquery::SubqueriesRoute;
use crate::schema_tables::{self, SchemaTableEdit};
use crate::statement_flags::StatementFlags;
use catalog::{Catalog, ShardId, TableName};
use errors::{NameList, Obstacle, ReadError, WriteError};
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
    /// The listed shards, each with its own result (table maintenance).
    Each(Shards),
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
    pub(super) lookup: Option<Box<RowLookup>>,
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
    /// Set if the statement may change a global key.
    pub tracking: Option<KeyTracking>,
    /// How a FOR UPDATE on reference tables may run without a gather.
    pub(super) direct_locks: Option<DirectLockPlan>,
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
            tracking: None,
            direct_locks: None,
        }
    }
}

/// The possibly impossible conditions of a statement. If any of them holds, no row matches.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ImpossibleConditions(Vec<ImpossibleCondition>);

impl ImpossibleConditions {
    /// Collects the conditions of a statement; `None` if there are none.
    pub(super) fn of(a: &Analysis<'_>, flags: StatementFlags) -> Option<Box<Self>> {
        let all = ImpossibleCondition::of(a, flags);
        (!all.is_empty()).then(|| Box::new(Self(all)))
    }

    fn hold(&self, args: &Args<'_>) -> bool {
        self.0.iter().any(|n| n.holds(args))
    }
}

/// Shard ids in ascending order.
pub type Shards = SmallVec<[ShardId; 8]>;

/// The executable form of a plan, bound to the values of one execution.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Operator {
    /// Runs on one shard.
    One(ShardId),
    /// Runs on any one shard.
    Any,
    /// Runs on several shards; their rows are concatenated.
    Scatter(Shards),
    /// Each shard modifies its own rows; the statement is atomic.
    Write(Shards),
    /// Like `Write`, between two reads of the rows' global keys. If that cannot tell how they changed, the
    /// statement is staged.
    Track(Shards),
    /// Every shard runs the same write; affected rows are counted once.
    Replicate(Shards),
    /// Every shard locks the same rows, and the first shard returns the result.
    LockAllShards(Shards),
    /// Runs on some shards; all shards then lock, by primary key, the reference table rows that were used.
    LockByKeys(Box<KeyLockRoute>),
    /// Several shards sort and group their rows, and the proxy merges the streams.
    Merge(Box<MergeRoute>),
    /// Several shards send partial aggregates to one shard, which finishes the statement.
    Partial(Box<PartialRoute>),
    /// Subqueries run first, and the statement is replanned with their results as constants.
    Subqueries(Box<SubqueriesRoute>),
    /// The proxy joins the rows of several inputs, which it looks up by key.
    LookupJoin(Box<LookupJoinRoute>),
    /// Small tables are copied to the shards of a large one, which then run the statement.
    Broadcast(Box<BroadcastRoute>),
    /// The rows are looked up by id, and their shard runs the statement. If they are not all on one shard, or
    /// may move to another, the fallback operator runs.
    Lookup(Box<(LookupRoute, Operator)>),
    /// Rows are copied into temporary tables on one shard, where the statement runs.
    Gather(Box<GatherRoute>),
    /// A staged write: the statement runs on temporary tables, and its changes are then applied to the
    /// shards.
    Stage(Box<StageRoute>),
}

impl Operator {
    /// This operator for a statement that may change global keys.
    fn tracked(self) -> Self {
        match self {
            Self::One(shard) => Self::Track([shard][..].into()),
            Self::Write(shards) => Self::Track(shards),
            Self::Lookup(both) => Self::Lookup(Box::new((both.0, both.1.tracked()))),
            other => other,
        }
    }

    /// The strategy of a read operator that may decline.
    pub fn strategy(&self) -> Option<Strategy> {
        Some(match self {
            Self::Merge(_) => Strategy::Merge,
            Self::LookupJoin(_) => Strategy::LookupJoin,
            Self::Subqueries(_) => Strategy::Subqueries,
            Self::Broadcast(_) => Strategy::Broadcast,
            Self::Partial(route) => route.strategy,
            Self::Gather(_) => Strategy::Gather,
            _ => return None,
        })
    }

    /// The shard on which the operator fills temporary tables first, if it has any.
    pub fn gather_shard(&self) -> Option<ShardId> {
        match self {
            Self::Gather(route) => Some(route.gather_shard),
            Self::Partial(route) => Some(route.gather_shard),
            Self::Broadcast(route) => Some(route.gather.gather_shard),
            Self::Stage(route) => Some(route.gather.gather_shard),
            _ => None,
        }
    }

    /// The operator that runs if the lookup by id is skipped.
    pub fn unresolved(self) -> Self {
        match self {
            Self::Lookup(both) => both.1.unresolved(),
            other => other,
        }
    }
}

/// The inputs to routing other than the plan.
#[derive(Debug, Clone, Copy)]
pub struct RouteContext<'a> {
    /// The catalog that the plan was built against.
    pub catalog: &'a Catalog,
    /// The literals and parameters of this execution.
    pub args: Args<'a>,
    /// The relevant session state.
    pub session: SessionFacts,
}

/// The session state that can rule out an execution strategy.
#[derive(Debug, Clone, Copy, Default)]
pub struct SessionFacts {
    /// sql_select_limit, if it is set.
    pub select_limit: Option<u64>,
    /// LOCK TABLES is in effect.
    pub locked_tables: bool,
    /// LOCK TABLES is in effect on only some shards. The others hold no locks and would not report that.
    pub partially_locked: bool,
    /// The session may have temporary tables.
    pub may_have_temporary: bool,
    /// The client requested a cursor.
    pub cursor: bool,
    /// The client's cursor request was declined. MariaDB rounds numbers in cursors, so the result must be
    /// rounded likewise.
    pub rounds_as_cursor: bool,
    /// The statement is an execution of a prepared statement.
    pub prepared: bool,
    /// The isolation level is READ COMMITTED or READ UNCOMMITTED, which take no gap locks.
    pub no_gap_locks: bool,
    /// Locks outlive the statement: a transaction is open, or the statement starts one.
    pub keeps_locks: bool,
    /// What the execution has learned about the strategies for a read.
    pub choice: PlanChoice,
}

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
            cross_shard: Some(Box::new(CrossShardPlan::by(gather))),
            ..self
        }
    }

    /// Chooses the operator for one execution, or refuses it.
    pub fn route(&self, cx: &RouteContext<'_>) -> Result<Operator, Refusal> {
        let Some(cross_shard) = self.cross_shard.as_ref().filter(|c| c.tracking.is_some()) else {
            return self.by_lookup(cx);
        };
        match cross_shard.tracking {
            Some(KeyTracking::Direct(_)) => self.by_lookup(cx).map(Operator::tracked),
            Some(KeyTracking::Optional)
                if cross_shard.gather.is_err() || cx.session.locked_tables =>
            {
                self.by_lookup(cx)
            }
            _ => self.route_by_gather(cx),
        }
    }

    /// How to read the global keys of the statement's rows, if it runs as [`Operator::Track`].
    pub fn tracked_change(&self) -> Option<&TrackedChange> {
        match self.cross_shard.as_ref()?.tracking.as_ref()? {
            KeyTracking::Direct(change) => Some(change),
            KeyTracking::Staged | KeyTracking::Optional => None,
        }
    }

    fn by_lookup(&self, cx: &RouteContext<'_>) -> Result<Operator, Refusal> {
        let Some(lookup) = &self.lookup else {
            return self.by_target(cx);
        };
        match lookup.shard_of_same_key(&cx.args) {
            Some(shard) => Ok(Operator::One(shard)),
            None => Ok(lookup.lookup_first(cx, self.by_target(cx)?)),
        }
    }

    fn by_target(&self, cx: &RouteContext<'_>) -> Result<Operator, Refusal> {
        match &self.target {
            Target::Fixed(s) => Ok(Operator::One(*s)),
            Target::Any => Ok(Operator::Any),
            Target::AllShards if self.may_find_other_rows(cx) => {
                self.gather_operator(cx, &[], None)
            }
            Target::AllShards => self.replicate_operator(cx),
            Target::Each(shards) => Ok(match shards.as_slice() {
                [one] => Operator::One(*one),
                _ => Operator::Scatter(shards.clone()),
            }),
            Target::Routine(target) => target.shard(&cx.args, &|_| None).map(Operator::One),
            Target::Schema(need) => need.shard(cx.catalog, &cx.args).map(Operator::One),
            Target::Keyed {
                tables,
                unsharded_on,
                obstacle,
                impossible,
            } => {
                let mut shards = Shards::new();
                for t in tables {
                    t.shards(&cx.args, &mut shards);
                }
                shards.extend(*unsharded_on);
                shards.sort_unstable();
                shards.dedup();
                match (shards.as_slice(), obstacle) {
                    // No partition holds such a key, so any shard of the table returns the empty result.
                    ([], _) => Ok(tables
                        .first()
                        .and_then(|t| t.table.sharding()?.shards().first().copied())
                        .map_or(Operator::Any, Operator::One)),
                    ([one], _) => Ok(Operator::One(*one)),
                    (several, _)
                        if unsharded_on.is_none()
                            && impossible.as_ref().is_some_and(|n| n.hold(&cx.args)) =>
                    {
                        let has_all = |s: &&ShardId| tables.iter().all(|t| t.is_on(**s));
                        let one = several.iter().find(has_all).copied();
                        one.map_or_else(
                            || self.gather_operator(cx, &shards, None),
                            |s| Ok(Operator::One(s)),
                        )
                    }
                    (_, None) if unsharded_on.is_none() => self.scatter_operator(shards, cx),
                    (_, obstacle) => match self.read_operator(cx, &shards) {
                        Some(operator) => Ok(operator),
                        None => self.gather_operator(cx, &shards, obstacle.clone()),
                    },
                }
            }
            Target::Gathered => {
                if let Some(direct_locks) = self.direct_lock_operator(cx) {
                    return direct_locks;
                }
                let gather = self.gather_operator(cx, &[], None)?;
                Ok(match &gather {
                    Operator::Gather(route) => self
                        .read_operator(cx, &route.shards::<Shards>())
                        .unwrap_or(gather),
                    _ => gather,
                })
            }
        }
    }

    fn replicate_operator(&self, cx: &RouteContext<'_>) -> Result<Operator, Refusal> {
        check_write(self.flags, cx.session)?;
        let shards = cx.catalog.shards.keys().copied().collect();
        Ok(Operator::Replicate(shards))
    }

    /// Without gap locks, shards that search one after another may see different concurrently committed rows.
    /// In that case one shard searches, and all shards modify the rows that it found.
    fn may_find_other_rows(&self, cx: &RouteContext<'_>) -> bool {
        let is_serialized = cx.session.locked_tables || cx.catalog.shards.len() == 1;
        self.cross_shard.is_some() && cx.session.no_gap_locks && !is_serialized
    }

    /// True if, when routed to a single shard, the statement is sent verbatim and needs no work by the proxy.
    pub fn is_sent_unchanged(&self) -> bool {
        let t = self.flags;
        self.pin.is_none()
            && !(t.uses_session_values() || t.runs_statements || t.loads || t.may_show_sizes)
    }

    /// The information_schema tables whose rows on a shard differ from what the statement must see.
    pub fn schema_edits(&self, catalog: &Catalog, args: &Args<'_>) -> Vec<SchemaTableEdit> {
        match &self.target {
            Target::Schema(lookup) if self.access == Access::Read => {
                schema_tables::edits(lookup, catalog, args)
            }
            _ => Vec::new(),
        }
    }

    /// The first strategy other than a gather that applies to a read.
    fn read_operator(&self, cx: &RouteContext<'_>, shards: &[ShardId]) -> Option<Operator> {
        let cross_shard = self.cross_shard.as_ref()?;
        let operator = cross_shard.read.route(cx, shards)?;
        // Each shard would lock LIMIT rows, which other sessions would then skip.
        if matches!(&operator, Operator::Merge(merge) if merge.first_locked.is_none())
            && let Ok(gather) = &cross_shard.gather
            && let Some(route) = gather.skip_locked_route(cx)
        {
            return Some(Operator::Gather(Box::new(route)));
        }
        Some(operator)
    }

    /// The last fallback of every statement: a gather or staged write, or its refusal.
    pub fn route_by_gather(&self, cx: &RouteContext<'_>) -> Result<Operator, Refusal> {
        let obstacle = match &self.target {
            Target::Keyed { obstacle, .. } => obstacle.clone(),
            _ => None,
        };
        self.gather_operator(cx, &[], obstacle)
    }

    /// Builds the gather or staged write operator, or the refusal.
    fn gather_operator(
        &self,
        cx: &RouteContext<'_>,
        shards: &[ShardId],
        obstacle: Option<Obstacle>,
    ) -> Result<Operator, Refusal> {
        let staged = self.cross_shard.as_ref().and_then(|t| t.staged.as_ref());
        match self.cross_shard.as_ref().map(|t| &t.gather) {
            Some(Ok(_)) if cx.session.cursor && staged.is_none() => Err(ReadError::Cursor.into()),
            Some(Ok(gather)) => {
                let mut gather = gather.route(cx)?;
                if let Some((upsert, table)) =
                    staged.and_then(|s| s.upsert.as_ref().zip(s.targets.first()))
                {
                    upsert.narrow(&mut gather, table, &cx.args);
                }
                Ok(match staged.cloned() {
                    Some(staged) => Operator::Stage(Box::new(StageRoute { gather, staged })),
                    None => Operator::Gather(Box::new(gather)),
                })
            }
            Some(Err(refusal)) => Err(refusal.clone()),
            None => Err(self.cross_shard_refusal(cx.catalog, shards, obstacle)),
        }
    }

    /// A shard that can describe the statement's columns, regardless of its parameter values.
    pub fn shard_to_prepare_on(&self, cx: &RouteContext<'_>) -> Option<ShardId> {
        match (self.route(cx).map(Operator::unresolved), &self.target) {
            (Ok(Operator::One(s)), _) => Some(s),
            (Ok(Operator::Scatter(list) | Operator::Write(list)), _) => list.first().copied(),
            (Ok(Operator::LockAllShards(list) | Operator::Track(list)), _) => list.first().copied(),
            (Ok(Operator::LockByKeys(route)), _) => route.shards.first().copied(),
            (Ok(Operator::Gather(route)), _) => Some(route.gather_shard),
            (Ok(Operator::Stage(route)), _) => route.shard_to_prepare_on(cx.catalog),
            (Ok(Operator::Merge(route)), _) => route.shards.first().copied(),
            (Ok(Operator::Partial(route)), _) => Some(route.gather_shard),
            (Ok(Operator::Subqueries(_) | Operator::LookupJoin(_) | Operator::Broadcast(_)), _) => {
                self.cross_shard
                    .as_ref()?
                    .gather
                    .as_ref()
                    .ok()?
                    .gather_shard(cx)
            }
            (Ok(Operator::Any | Operator::Replicate(_) | Operator::Lookup(_)), _) => None,
            // Without values any key is possible; every shard of the table knows its columns.
            (
                Err(_),
                Target::Keyed {
                    tables,
                    unsharded_on,
                    ..
                },
            ) => unsharded_on.or_else(|| {
                let s = tables.first()?.table.sharding()?;
                s.shards().first().copied()
            }),
            (Err(_), _) => {
                let gather = self.cross_shard.as_ref()?.gather.as_ref();
                gather.ok()?.gather_shard(cx)
            }
        }
    }

    fn scatter_operator(&self, shards: Shards, cx: &RouteContext<'_>) -> Result<Operator, Refusal> {
        let (flags, session) = (self.flags, cx.session);
        if flags.sets_last_insert_id {
            return Err(ReadError::LastInsertId.into());
        }
        if self.access == Access::Write {
            check_write(self.flags, session)?;
            return Ok(Operator::Write(shards));
        }
        if session.cursor {
            return Err(ReadError::Cursor.into());
        }
        if let Some(limit) = session.select_limit {
            if flags.uses_session_values() {
                return Err(ReadError::SessionFunction.into());
            }
            let route = Merge::first_rows(cx, shards, limit);
            return Ok(Operator::Merge(Box::new(route)));
        }
        Ok(Operator::Scatter(shards))
    }

    fn cross_shard_refusal(
        &self,
        catalog: &Catalog,
        shards: &[ShardId],
        obstacle: Option<Obstacle>,
    ) -> Refusal {
        let key = |t: &KeyedTable| {
            let key = &t.table.sharding()?.key;
            let columns: NameList = key.iter().map(|k| &k.name).collect();
            Some(format!("{}({columns})", t.table.name))
        };
        let keys = match &self.target {
            Target::Keyed { tables, .. } => tables.iter().filter_map(key).collect(),
            _ => NameList::default(),
        };
        ReadError::NeedsMultipleShards {
            shards: shards.iter().map(|s| catalog.shard_name(*s)).collect(),
            obstacle: obstacle.unwrap_or(Obstacle::UnshardedTable),
            keys,
        }
        .into()
    }
}

/// The checks that apply to every cross-shard write.
pub(super) fn check_write(flags: StatementFlags, session: SessionFacts) -> Result<(), Refusal> {
    if flags.writes_user_variables {
        return Err(WriteError::UserVariables.into());
    }
    if session.partially_locked {
        // The error that a server returns for any table that LOCK TABLES did not name.
        return Err(WriteError::NotLocked.into());
    }
    Ok(())
}
