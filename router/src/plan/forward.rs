//! Statements that are sent as they are: from the plan and the values of one execution to an operator.

use crate::Refusal;
use crate::analyze::Analysis;
use crate::analyze::information_schema::SchemaNeed;
use crate::args::{Args, Source};
use crate::plan::gather::{Gather, GatherRoute};
use crate::plan::locks_by_key::KeyLockRoute;
use crate::plan::merge::{Merge, MergeRoute, Partial, PartialRoute, ResolveRoute, Subqueries};
use crate::plan::named_rows::{FindRoute, NamedRows};
use crate::plan::never::Never;
use crate::plan::reference_locks::Uncopied;
use crate::plan::staged::{StageRoute, Staged};
use crate::traits::Traits;
use catalog::{Catalog, ShardId, TableName};
use errors::{NameList, Obstacle, ReadError, WriteError};
use smallvec::SmallVec;
use std::sync::Arc;

/// What a statement does to its tables.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Access {
    /// Reads.
    Read,
    /// Reads and locks.
    LockingRead,
    /// Changes rows.
    Write,
    /// Shows structure or the state of a server.
    Describe,
}

/// A sharded table of a plan: how to find its shards for one execution.
#[derive(Debug, Clone)]
pub struct Keyed {
    /// The table.
    pub table: Arc<catalog::Table>,
    /// Whole keys, if the conditions name them.
    pub points: Option<Vec<SmallVec<[Source; 2]>>>,
    /// Bounds of the first key column, if the conditions give them.
    pub bounds: Option<(Option<Source>, Option<Source>)>,
}

/// Where a statement goes.
#[derive(Debug, Clone)]
pub enum Target {
    /// This shard.
    Fixed(ShardId),
    /// Any shard answers the same.
    Any,
    /// Every shard, with the same effect (writes to reference tables).
    Everywhere,
    /// These shards, each with its own answer (maintenance of a table).
    Each(Shards),
    /// The shard whose information_schema can answer.
    Schema(SchemaNeed),
    /// By the sharding keys of these tables; `home` is a shard that other tables need.
    Keyed {
        /// The sharded tables.
        tables: Vec<Keyed>,
        /// Where single tables of the statement live.
        home: Option<ShardId>,
        /// Why more than one shard cannot answer, if so.
        obstacle: Option<Obstacle>,
        /// Conditions that may let no row through.
        never: Option<Box<Nevers>>,
    },
    /// Never by shards of their own: copies of its tables' rows come together on one.
    Gathered,
}

/// Why the connection stays with the session after a statement.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Pin {
    /// LOCK TABLES.
    LockedTables,
    /// HANDLER ... OPEN.
    Handler,
    /// CREATE TEMPORARY TABLE.
    TemporaryTables,
}

/// A statement that is sent as it is.
#[derive(Debug, Clone)]
pub struct Forward {
    /// What it does.
    pub access: Access,
    /// Where it goes.
    pub target: Target,
    /// What it asks of the connection.
    pub traits: Traits,
    /// Tables it uses, for people.
    pub tables: SmallVec<[TableName; 2]>,
    /// Why the connection stays with the session, if it does.
    pub pin: Option<Pin>,
    /// How rows of several shards come together, if they must.
    pub together: Option<Box<Together>>,
    /// What may show that one shard is enough, though its target does not.
    pub(super) named_rows: Option<Box<NamedRows>>,
}

/// How rows of several shards come together.
#[derive(Debug, Clone)]
pub struct Together {
    /// What is copied to one shard if nothing cheaper does; or why that does not help.
    pub gather: Result<Gather, Refusal>,
    /// How their answers are merged, if they can be.
    pub merge: Option<Merge>,
    /// How aggregates of their rows are finished by one server, if they can be.
    pub partial: Option<Partial>,
    /// Subqueries that are asked first, so that the statement may need none of this.
    pub resolve: Option<Subqueries>,
    /// What becomes of changes on the copies; `None` for a read.
    pub staged: Option<Staged>,
    /// How FOR UPDATE of reference rows may do without copies.
    pub(super) uncopied: Option<Uncopied>,
}

impl Together {
    /// They cannot, for this reason.
    pub(super) fn refused(refusal: Refusal) -> Self {
        Self::by(Err(refusal))
    }

    pub(super) fn by(gather: Result<Gather, Refusal>) -> Self {
        Self {
            gather,
            merge: None,
            partial: None,
            resolve: None,
            staged: None,
            uncopied: None,
        }
    }
}

/// Conditions that let no row through if one of them holds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Nevers(Vec<Never>);

impl Nevers {
    /// Those of a statement; `None` if there are none.
    pub(super) fn of(a: &Analysis<'_>, traits: Traits) -> Option<Box<Self>> {
        let all = Never::of(a, traits);
        (!all.is_empty()).then(|| Box::new(Self(all)))
    }

    fn hold(&self, args: &Args<'_>) -> bool {
        self.0.iter().any(|n| n.holds(args))
    }
}

/// Shards, ascending.
pub type Shards = SmallVec<[ShardId; 8]>;

/// What runs: a plan with the values of one execution put in.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Operator {
    /// One shard answers.
    One(ShardId),
    /// One shard answers, and it does not matter which.
    Any,
    /// Rows of several shards, one shard's after the other's.
    Scatter(Shards),
    /// Each shard changes its part of the rows; all succeed, or nothing stays.
    Write(Shards),
    /// Every shard does the same; the effects are counted once.
    Replicate(Shards),
    /// Every shard locks the same rows, and the first one answers.
    LockEverywhere(Shards),
    /// Some shards answer, and all lock the reference rows that these have used.
    LockByKeys(Box<KeyLockRoute>),
    /// Several shards sort and group their rows, and the streams are merged.
    Merge(Box<MergeRoute>),
    /// Several shards send aggregates of their rows to one, where the statement is finished.
    Partial(Box<PartialRoute>),
    /// Shards send the aggregates of subqueries, and the statement is planned anew with their values. If
    /// these cannot be written as constants, the other operator runs.
    Resolve(Box<(ResolveRoute, Operator)>),
    /// Its rows are searched for by their ids, and their shard runs it. If they are not all on one, or may
    /// leave it, the other operator runs.
    Find(Box<(FindRoute, Operator)>),
    /// Rows are copied to one shard, where the statement runs.
    Gather(Box<GatherRoute>),
    /// The same for a write; what it changed there is then changed on the shards.
    Stage(Box<StageRoute>),
}

impl Operator {
    /// What runs if nothing is resolved or found first.
    pub fn unresolved(self) -> Self {
        match self {
            Self::Resolve(both) => both.1,
            Self::Find(both) => both.1.unresolved(),
            other => other,
        }
    }
}

/// What decides, besides the plan, how one execution runs.
#[derive(Debug, Clone, Copy)]
pub struct RouteContext<'a> {
    /// The catalog that the plan was made against.
    pub catalog: &'a Catalog,
    /// The values.
    pub args: Args<'a>,
    /// The session's part.
    pub session: SessionFacts,
}

/// What of a session's state can forbid a way to run a statement.
#[derive(Debug, Clone, Copy, Default)]
pub struct SessionFacts {
    /// sql_select_limit, if it is set.
    pub select_limit: Option<u64>,
    /// LOCK TABLES holds.
    pub locked_tables: bool,
    /// It holds on some shards only: on the others nothing is locked, and no server would say so.
    pub locked_in_part: bool,
    /// It may have temporary tables.
    pub may_have_temporary: bool,
    /// The client wants a cursor.
    pub cursor: bool,
    /// It wanted one and gets all rows at once, where a server's cursor would round numbers: on MariaDB.
    pub rounds_as_cursor: bool,
    /// It is an execution of a prepared statement.
    pub prepared: bool,
    /// Its transaction is READ COMMITTED or READ UNCOMMITTED.
    pub locks_no_gaps: bool,
    /// It has a transaction, or the statement begins one.
    pub keeps_locks: bool,
    /// A statement may give ids that no shard can tell to be unique.
    pub explicit_ids: bool,
    /// A shard has refused the copies of this statement.
    pub has_no_copies: bool,
}

impl Forward {
    /// A read that runs on copies whatever its values are.
    pub(super) fn gathered(self, gather: Gather) -> Self {
        self.on_copies(Ok(gather))
    }

    /// A statement whose every execution is refused.
    pub(super) fn refused(self, refusal: Refusal) -> Self {
        self.on_copies(Err(refusal))
    }

    fn on_copies(self, gather: Result<Gather, Refusal>) -> Self {
        Self {
            target: Target::Gathered,
            together: Some(Box::new(Together::by(gather))),
            ..self
        }
    }

    /// Decides how to run it with these values.
    pub fn route(&self, cx: &RouteContext<'_>) -> Result<Operator, Refusal> {
        let Some(named) = &self.named_rows else {
            return self.by_target(cx);
        };
        match named.shard_of_same_key(&cx.args) {
            Some(shard) => Ok(Operator::One(shard)),
            None => Ok(named.found_first(cx, self.by_target(cx)?)),
        }
    }

    fn by_target(&self, cx: &RouteContext<'_>) -> Result<Operator, Refusal> {
        match &self.target {
            Target::Fixed(s) => Ok(Operator::One(*s)),
            Target::Any => Ok(Operator::Any),
            Target::Everywhere if self.may_find_other_rows(cx) => self.together(cx, &[], None),
            Target::Everywhere => self.everywhere(cx),
            Target::Each(shards) => Ok(match shards.as_slice() {
                [one] => Operator::One(*one),
                _ => Operator::Scatter(shards.clone()),
            }),
            Target::Schema(need) => need.shard(cx.catalog, &cx.args).map(Operator::One),
            Target::Keyed {
                tables,
                home,
                obstacle,
                never,
            } => {
                let mut shards = Shards::new();
                for t in tables {
                    t.shards(&cx.args, &mut shards);
                }
                shards.extend(*home);
                shards.sort_unstable();
                shards.dedup();
                match (shards.as_slice(), obstacle) {
                    // No partition holds such a key: any shard of the table finds nothing.
                    ([], _) => Ok(tables
                        .first()
                        .and_then(|t| t.table.sharding()?.shards().first().copied())
                        .map_or(Operator::Any, Operator::One)),
                    ([one], _) => Ok(Operator::One(*one)),
                    (several, _)
                        if home.is_none() && never.as_ref().is_some_and(|n| n.hold(&cx.args)) =>
                    {
                        let has_all = |s: &&ShardId| tables.iter().all(|t| t.is_on(**s));
                        let one = several.iter().find(has_all).copied();
                        one.map_or_else(
                            || self.together(cx, &shards, None),
                            |s| Ok(Operator::One(s)),
                        )
                    }
                    (_, None) if home.is_none() => self.on_several(shards, cx),
                    (_, obstacle) => {
                        let operator = match self.reduced(cx, &shards) {
                            Some(operator) => operator,
                            None => self.together(cx, &shards, obstacle.clone())?,
                        };
                        Ok(self.resolved_first(cx, operator))
                    }
                }
            }
            Target::Gathered => {
                let uncopied = self.without_copies(cx);
                uncopied.unwrap_or_else(|| self.together(cx, &[], None))
            }
        }
    }

    fn everywhere(&self, cx: &RouteContext<'_>) -> Result<Operator, Refusal> {
        check_write(self.traits, cx.session)?;
        let shards = cx.catalog.shards.keys().copied().collect();
        Ok(Operator::Replicate(shards))
    }

    /// Without locks on gaps, shards that search one after the other meet different rows of those that are
    /// committed meanwhile. Then one shard searches, and all change the rows that it has found.
    fn may_find_other_rows(&self, cx: &RouteContext<'_>) -> bool {
        let is_alone = cx.session.locked_tables || cx.catalog.shards.len() == 1;
        self.together.is_some() && cx.session.locks_no_gaps && !is_alone
    }

    /// True if one shard that is enough for it gets its text, and the proxy has nothing to do for it.
    pub fn is_sent_unchanged(&self) -> bool {
        let t = self.traits;
        self.pin.is_none() && !(t.of_session() || t.runs_statements || t.loads || t.may_show_sizes)
    }

    /// The sharded tables whose sizes it may show from information_schema.
    pub fn sized(&self, catalog: &Catalog, args: &Args<'_>) -> Vec<TableName> {
        match &self.target {
            Target::Schema(need) if self.access == Access::Read && self.traits.may_show_sizes => {
                need.sized(catalog, args)
            }
            _ => Vec::new(),
        }
    }

    /// Shards send less than their rows.
    fn reduced(&self, cx: &RouteContext<'_>, shards: &[ShardId]) -> Option<Operator> {
        let together = self.together.as_ref()?;
        let merge = together.merge.as_ref().and_then(|m| m.route(cx, shards));
        let partial = || together.partial.as_ref()?.route(cx, shards);
        // Each shard would lock LIMIT rows, which other sessions would skip.
        if merge.as_ref().is_some_and(|m| m.first_locked.is_none())
            && let Some(route) = together.gather.as_ref().ok().and_then(|g| g.claiming(cx))
        {
            return Some(Operator::Gather(Box::new(route)));
        }
        match merge {
            Some(route) => Some(Operator::Merge(Box::new(route))),
            None => partial().map(|route| Operator::Partial(Box::new(route))),
        }
    }

    fn resolved_first(&self, cx: &RouteContext<'_>, otherwise: Operator) -> Operator {
        let resolve = self.together.as_ref().and_then(|t| t.resolve.as_ref());
        match resolve.and_then(|r| r.route(cx)) {
            Some(route) => Operator::Resolve(Box::new((route, otherwise))),
            None => otherwise,
        }
    }

    /// How to run what turned out not to be merged after all: on copies, or why not.
    pub fn route_together(&self, cx: &RouteContext<'_>) -> Result<Operator, Refusal> {
        let obstacle = match &self.target {
            Target::Keyed { obstacle, .. } => obstacle.clone(),
            _ => None,
        };
        self.together(cx, &[], obstacle)
    }

    /// Rows of several shards are needed together.
    fn together(
        &self,
        cx: &RouteContext<'_>,
        shards: &[ShardId],
        obstacle: Option<Obstacle>,
    ) -> Result<Operator, Refusal> {
        let staged = self.together.as_ref().and_then(|t| t.staged.as_ref());
        match self.together.as_ref().map(|t| &t.gather) {
            Some(Ok(_)) if cx.session.cursor && staged.is_none() => Err(ReadError::Cursor.into()),
            Some(Ok(gather)) => {
                let mut copies = gather.route(cx)?;
                if let Some((upsert, table)) =
                    staged.and_then(|s| s.upsert.as_ref().zip(s.targets.first()))
                {
                    upsert.narrow(&mut copies, table, &cx.args);
                }
                Ok(match staged.cloned() {
                    Some(staged) => Operator::Stage(Box::new(StageRoute { copies, staged })),
                    None => Operator::Gather(Box::new(copies)),
                })
            }
            Some(Err(refusal)) => Err(refusal.clone()),
            None => Err(self.needs_several(cx.catalog, shards, obstacle)),
        }
    }

    /// A shard that knows the statement's columns, whatever its values will be.
    pub fn shard_to_prepare_on(&self, cx: &RouteContext<'_>) -> Option<ShardId> {
        match (self.route(cx).map(Operator::unresolved), &self.target) {
            (Ok(Operator::One(s)), _) => Some(s),
            (Ok(Operator::Scatter(list) | Operator::Write(list)), _) => list.first().copied(),
            (Ok(Operator::LockEverywhere(list)), _) => list.first().copied(),
            (Ok(Operator::LockByKeys(route)), _) => route.shards.first().copied(),
            (Ok(Operator::Gather(route)), _) => Some(route.scratch),
            (Ok(Operator::Stage(route)), _) => route.shard_to_prepare_on(cx.catalog),
            (Ok(Operator::Merge(route)), _) => route.shards.first().copied(),
            (Ok(Operator::Partial(route)), _) => Some(route.scratch),
            (
                Ok(
                    Operator::Any
                    | Operator::Replicate(_)
                    | Operator::Resolve(_)
                    | Operator::Find(_),
                ),
                _,
            ) => None,
            // Without values every key may be meant: any shard of the table knows its columns.
            (Err(_), Target::Keyed { tables, home, .. }) => home.or_else(|| {
                let s = tables.first()?.table.sharding()?;
                s.shards().first().copied()
            }),
            (Err(_), _) => {
                let gather = self.together.as_ref()?.gather.as_ref().ok();
                gather.filter(|g| g.skips_to_limit)?.scratch(cx)
            }
        }
    }

    fn on_several(&self, shards: Shards, cx: &RouteContext<'_>) -> Result<Operator, Refusal> {
        let (traits, session) = (self.traits, cx.session);
        if traits.sets_last_insert_id {
            return Err(ReadError::LastInsertId.into());
        }
        if self.access == Access::Write {
            check_write(self.traits, session)?;
            return Ok(Operator::Write(shards));
        }
        if session.cursor {
            return Err(ReadError::Cursor.into());
        }
        if let Some(limit) = session.select_limit {
            if traits.of_session() {
                return Err(ReadError::SessionFunction.into());
            }
            let route = Merge::first_rows(cx, shards, limit);
            return Ok(Operator::Merge(Box::new(route)));
        }
        Ok(Operator::Scatter(shards))
    }

    fn needs_several(
        &self,
        catalog: &Catalog,
        shards: &[ShardId],
        obstacle: Option<Obstacle>,
    ) -> Refusal {
        let key = |t: &Keyed| {
            let key = &t.table.sharding()?.key;
            let columns: NameList = key.iter().map(|k| &k.name).collect();
            Some(format!("{}({columns})", t.table.name))
        };
        let keys = match &self.target {
            Target::Keyed { tables, .. } => tables.iter().filter_map(key).collect(),
            _ => NameList::default(),
        };
        ReadError::NeedsSeveral {
            shards: shards.iter().map(|s| catalog.shard_name(*s)).collect(),
            obstacle: obstacle.unwrap_or(Obstacle::SingleTable),
            keys,
        }
        .into()
    }
}

/// Refusals of every write on several shards.
pub(super) fn check_write(traits: Traits, session: SessionFacts) -> Result<(), Refusal> {
    if traits.writes_user_variables {
        return Err(WriteError::UserVariables.into());
    }
    if session.locked_in_part {
        // As a server says of any table that LOCK TABLES did not name.
        return Err(WriteError::NotLocked.into());
    }
    Ok(())
}
