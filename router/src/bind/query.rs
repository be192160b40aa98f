//! Chooses the operator for one execution of a query, UPDATE or DELETE.

use crate::Refusal;
use crate::bind::args::Args;
use crate::bind::context::{RouteContext, check_write};
use crate::bind::operator::Operator;
use crate::bind::scatter::ScatterEffect;
use crate::bind::schema_tables::{self, SchemaTableEdit};
use crate::bind::staged_write::StageRoute;
use crate::plan::dml::staged_write::KeyTracking;
use crate::plan::query_plan::ImpossibleConditions;
use crate::plan::select::merge::Merge;
use crate::plan::select::strategy::Strategy;
use crate::plan::{Access, KeyedTable, QueryPlan, Shards, Target};
use catalog::{Catalog, ShardId};
use errors::{NameList, Obstacle, ReadError};

impl ImpossibleConditions {
    fn hold(&self, args: &Args<'_>) -> bool {
        self.0.iter().any(|n| n.holds(args))
    }
}

impl QueryPlan {
    /// True if a server would not read the sharded tables, as with `LIMIT 0` or `WHERE 1 = 0`.
    pub fn is_impossible(&self, args: &Args<'_>) -> bool {
        matches!(&self.target, Target::Keyed { impossible: Some(conditions), .. } if conditions.hold(args))
    }

    /// Chooses the first operator that the execution has not ruled out, or refuses the statement.
    pub fn route(&self, cx: &RouteContext<'_>) -> Result<Operator, Refusal> {
        let operator = self.by_tracking(cx)?;
        match operator.properties().strategy {
            Some(strategy) if !cx.session.choice.allows(strategy) => self.route_by_gather(cx),
            _ => Ok(operator),
        }
    }

    /// Like [`Self::route`], among the operators whose shards and SQL do not depend on rows.
    pub fn route_without_rows(&self, cx: &RouteContext<'_>) -> Result<Operator, Refusal> {
        let mut cx = *cx;
        for strategy in [
            Strategy::Lookup,
            Strategy::LookupJoin,
            Strategy::InsertSelect,
            Strategy::Subqueries,
        ] {
            cx.session.choice.declined.insert(strategy);
        }
        if self.can_gather() {
            cx.session.choice.declined.insert(Strategy::WriteByKey);
        }
        self.route(&cx)
    }

    fn by_tracking(&self, cx: &RouteContext<'_>) -> Result<Operator, Refusal> {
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

    fn by_lookup(&self, cx: &RouteContext<'_>) -> Result<Operator, Refusal> {
        let Some(lookup) = &self.lookup else {
            return self.by_target(cx);
        };
        match lookup.shard_of_same_key(&cx.args) {
            Some(shard) => Ok(Operator::One(shard)),
            None => lookup.lookup_first(cx, self.by_target(cx)),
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
        Ok(Operator::scatter(shards, ScatterEffect::Replicate))
    }

    /// Without gap locks, shards that search one after another may see different concurrently committed rows.
    /// In that case one shard searches, and all shards modify the rows that it found.
    fn may_find_other_rows(&self, cx: &RouteContext<'_>) -> bool {
        let is_serialized = cx.session.locked_tables || cx.catalog.shards.len() == 1;
        self.cross_shard.is_some() && cx.session.no_gap_locks && !is_serialized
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

    /// Builds the write by key, or else the gather or staged write, or the refusal.
    fn gather_operator(
        &self,
        cx: &RouteContext<'_>,
        shards: &[ShardId],
        obstacle: Option<Obstacle>,
    ) -> Result<Operator, Refusal> {
        let by_key = self
            .cross_shard
            .as_ref()
            .and_then(|plan| plan.by_key.as_ref()?.route(cx));
        if let Some(route) = by_key {
            return Ok(Operator::WriteByKey(Box::new(route)));
        }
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
                    Some(staged) => StageRoute::operator(gather, staged, cx),
                    None => Operator::Gather(Box::new(gather)),
                })
            }
            Some(Err(refusal)) => Err(refusal.clone()),
            None => Err(self.cross_shard_refusal(cx.catalog, shards, obstacle)),
        }
    }

    /// A shard that can describe the statement's columns, regardless of its parameter values.
    pub fn shard_to_prepare_on(&self, cx: &RouteContext<'_>) -> Option<ShardId> {
        match (self.route_without_rows(cx), &self.target) {
            (Ok(Operator::Stage(route)), _) => route.shard_to_prepare_on(cx.catalog),
            (Ok(Operator::Scatter(route)), _) if route.effect == ScatterEffect::Replicate => None,
            (Ok(operator), _) => {
                let properties = operator.properties();
                properties
                    .gather_shard
                    .or(properties.shards.first().copied())
            }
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
        let flags = self.flags;
        let session = cx.session;
        if flags.sets_last_insert_id {
            return Err(ReadError::LastInsertId.into());
        }
        if self.access == Access::Write {
            check_write(self.flags, session)?;
            return Ok(Operator::scatter(shards, ScatterEffect::Write));
        }
        if session.cursor {
            return Err(ReadError::Cursor.into());
        }
        if let Some(limit) = session.select_limit {
            if flags.uses_session_values() {
                return Err(ReadError::SessionFunction.into());
            }
            let mut route = Merge::first_rows(cx, shards, limit);
            route.counts_all = self.flags.calc_found_rows;
            return Ok(Operator::Merge(Box::new(route)));
        }
        Ok(Operator::scatter(shards, ScatterEffect::Read))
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
