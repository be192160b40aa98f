//! Partial aggregation: the shards group the rows of a fragment, their groups go to a temporary table, and
//! the rewritten statement runs on it, with any other tables gathered.
//!
//! A fragment is the FROM and WHERE of any SELECT whose tables are co-located. It may also be one large table
//! of a join or semi-join, which is then grouped by its join columns too (eager aggregation, Yan and Larson
//! 1995).

pub(super) mod partial_select;
pub(super) mod planner;

pub use partial_select::PartRoute;

use super::filter::params_where;
use super::gather::{Gather, GatherRoute};
use super::merge::planner::MergePlanner;
use super::strategy::Strategy;
use crate::analyze::Analysis;
use crate::analyze::block::Body;
use crate::analyze::semi_join::SemiJoin;
use crate::plan::{KeyedTable, Operator, Planner, RouteContext, Shards};
use catalog::{ShardId, TableId};
use partial_select::{PartialSelect, Source};
use planner::PartialPlanner;
use sql::splice::Splices;

/// The maximum number of fragments in a statement; further SELECTs read gathered rows.
const PARTS_MAX: usize = 32;

/// A plan that finishes a statement on partial aggregates.
#[derive(Debug, Clone)]
pub(super) struct Partial {
    /// Each fragment with its sharded tables.
    parts: Vec<(PartialSelect, Vec<KeyedTable>)>,
    /// The gather for the statement's other tables.
    rest: Option<Gather>,
    is_nested: bool,
    is_linked: bool,
    strategy: Strategy,
}

/// A partial aggregation with the values of one execution.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartialRoute {
    /// All shards involved.
    pub shards: Shards,
    /// The shard that runs the final statement.
    pub gather_shard: ShardId,
    /// The partial aggregations that the shards compute.
    pub parts: Vec<PartRoute>,
    /// The gather for the remaining tables.
    pub gather: Option<GatherRoute>,
    /// The statement consists of more than one aggregated SELECT.
    pub is_nested: bool,
    /// A part has a semi-join, so gathering the matching rows may transfer less than sending all groups.
    pub is_linked: bool,
    /// The strategy that this plan belongs to.
    pub strategy: Strategy,
    /// The client's statement, rewritten to read the temporary tables.
    pub finish: Vec<u8>,
    /// The indexes of the client's parameters that appear in `finish`.
    pub finish_params: Vec<u16>,
}

/// The first candidates that do not overlap an earlier one.
fn disjoint(candidates: impl Iterator<Item = PartialSelect>) -> Vec<PartialSelect> {
    let mut parts = Vec::new();
    for part in candidates {
        let overlaps =
            |p: &PartialSelect| p.block == part.block || p.source.holds(part.source.tokens());
        if parts.len() < PARTS_MAX && !parts.iter().any(overlaps) {
            parts.push(part);
        }
    }
    parts
}

impl Planner<'_> {
    /// Plans partial aggregation, if its result would match that of a single server. `gather` is the plan
    /// that would be used otherwise. With `large_table`, the plan must group that table before a join.
    pub(super) fn partial(
        self,
        a: &Analysis<'_>,
        gather: Option<&Gather>,
        large_table: Option<TableId>,
    ) -> Option<Partial> {
        if self.needs_session() || !MergePlanner::are_blocks_supported(a) {
            return None;
        }
        let links = a.semi_joins();
        let is_linked = |p: &PartialSelect| {
            let leaves =
                |l: &SemiJoin| p.instances.contains(&l.from.0) != p.instances.contains(&l.to.0);
            links.iter().any(leaves)
        };
        // The join matches of a few rows are fewer than all groups.
        let compares = |i| a.pushdown_predicates(i).iter().any(|r| r.values.is_some());
        let has_few = (0..a.instances.len()).any(|i| compares(i) || a.limit_pushdown(i).is_some());
        let blocks = (0..a.blocks.len()).filter_map(|b| PartialPlanner::colocated_block(a, b));
        let mut candidates = Vec::from_iter(blocks.filter(|p| !(has_few && is_linked(p))));
        // The largest fragments come first, and exclude those within them.
        candidates.sort_by_key(|p| p.source.tokens().start);
        let is_large = |i: &usize| {
            a.instances[*i]
                .table()
                .is_some_and(|t| Some(t.id) == large_table)
        };
        let large = (0..a.instances.len()).filter(is_large);
        candidates.extend(large.filter_map(|i| PartialPlanner::table(a, i)));
        let parts = disjoint(candidates.into_iter().filter(|p| self.can_combine(p)));
        let covered = Vec::from_iter(parts.iter().flat_map(|p| &p.instances).copied());
        let groups_table = parts
            .iter()
            .any(|p| matches!(p.source, Source::Table { .. }));
        if parts.is_empty() || groups_table != large_table.is_some() {
            return None;
        }
        let is_left = |i: usize| a.instances[i].table().is_some() && !covered.contains(&i);
        let has_rest = (0..a.instances.len()).any(is_left);
        if has_rest && self.names.tables.iter().any(|t| t.is_view()) {
            return None;
        }
        let rest = if has_rest {
            Some(gather?.without(a, &covered)?)
        } else {
            None
        };
        let is_top =
            |p: &PartialSelect| matches!(a.queries[0].body, Body::Block(b) if b == p.block);
        let with_tables = |p: PartialSelect| {
            let sharded = a.local_instances(p.source.tokens()).into_iter();
            let keyed = sharded.filter_map(|i| KeyedTable::of(a, i)).collect();
            (p, keyed)
        };
        Some(Partial {
            is_nested: groups_table || rest.is_some() || !parts.iter().all(is_top),
            is_linked: parts.iter().any(is_linked),
            strategy: if groups_table {
                Strategy::TableAggregation
            } else {
                Strategy::PartialAggregation
            },
            parts: parts.into_iter().map(with_tables).collect(),
            rest,
        })
    }

    pub(super) fn can_combine(self, part: &PartialSelect) -> bool {
        self.ctx.flavor.mariadb || !part.has_average()
    }
}

impl Partial {
    /// Routes the plan with the values of one execution; `None` if they or the session rule it out.
    pub(super) fn route(&self, cx: &RouteContext<'_>) -> Option<Operator> {
        if cx.session.select_limit.is_some() {
            return None;
        }
        let args = &cx.args;
        let (mut splices, mut parts) = (Splices::default(), Vec::new());
        for (n, (part, keyed)) in self.parts.iter().enumerate() {
            let shards = KeyedTable::shards_of_all(keyed, args);
            parts.push(part.route(args, (n, shards), &mut splices));
        }
        if self.is_nested {
            splices.keep_column_names(args.text, args.tokens);
        }
        for (part, _) in &self.parts {
            part.rename_columns(args, &mut splices);
        }
        let gather = self.rest.as_ref().map(|g| g.route(cx)).transpose().ok()?;
        let first = *parts.first()?.shards.first()?;
        let mut all: Shards = gather.as_ref().map(GatherRoute::shards).unwrap_or_default();
        all.extend(parts.iter().flat_map(|p| p.shards.iter().copied()));
        all.sort_unstable();
        all.dedup();
        let is_sent = |at| self.parts.iter().any(|(p, _)| p.source.holds(at));
        Some(Operator::Partial(Box::new(PartialRoute {
            shards: all,
            gather_shard: gather.as_ref().map_or(first, |c| c.gather_shard),
            parts,
            gather,
            is_nested: self.is_nested,
            is_linked: self.is_linked,
            strategy: self.strategy,
            finish: splices.apply(args.text),
            finish_params: params_where(args, |at| !is_sent(at)),
        })))
    }
}
