//! Partial aggregation, for aggregates that a merge cannot finish: those inside expressions such as
//! `COALESCE(SUM(x), 0)`, and those in subqueries, derived tables and UNION branches. Each shard aggregates
//! its own rows, and the rewritten statement combines the results on one server, where any other tables are
//! gathered.

pub(super) mod partial_select;
mod planner;

use super::planner::MergePlanner;
use crate::analyze::Analysis;
use crate::analyze::semi_join::SemiJoin;
use crate::plan::Planner;
use crate::plan::query_plan::{KeyedTable, RouteContext, Shards};
use crate::plan::select::gather::{Gather, GatherRoute};
use catalog::ShardId;
use partial_select::{PartRoute, PartialSelect, params_where};
use sql::splice::Splices;

/// The maximum number of partially aggregated SELECTs in a statement; further ones read gathered rows.
const PARTS_MAX: usize = 32;

/// A plan that finishes a statement on partial aggregates.
#[derive(Debug, Clone)]
pub struct Partial {
    /// Each SELECT with the location of its rows; `None` for the statement itself, which is then the only
    /// part.
    parts: Vec<(PartialSelect, Option<KeyedTable>)>,
    /// The gather for the statement's other SELECTs.
    rest: Option<Gather>,
    is_linked: bool,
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
    /// The client's statement, rewritten to read the temporary tables.
    pub finish: Vec<u8>,
    /// The indexes of the client's parameters that appear in `finish`.
    pub finish_params: Vec<u16>,
}

impl Planner<'_> {
    /// Plans partial aggregation, if its result would match that of a single server. `gather` is the plan
    /// that would be used otherwise; `is_colocated` means that every shard has all tables.
    pub(in crate::plan) fn partial(
        self,
        a: &Analysis<'_>,
        gather: Option<&Gather>,
        is_colocated: bool,
    ) -> Option<Partial> {
        if self.needs_session() {
            return None;
        }
        let finder = MergePlanner::new(a).filter(|_| is_colocated && !a.needs_gather);
        match finder.and_then(|f| f.whole_statement()) {
            Some(part) => self.can_combine(&part).then(|| Partial {
                parts: vec![(part, None)],
                rest: None,
                is_linked: false,
            }),
            None => self.inner_parts(a, gather?),
        }
    }

    /// True if the statement has side effects or depends on session state.
    pub(super) fn needs_session(self) -> bool {
        let flags = self.flags;
        flags.uses_session_values()
            || flags.calc_found_rows
            || flags.writes_user_variables
            || flags.reads_user_variables
            || flags.sets_last_insert_id
            || flags.last_insert_id
            || flags.into_file
            || flags.locking
    }

    pub(super) fn can_combine(self, part: &PartialSelect) -> bool {
        self.ctx.flavor.mariadb || !part.has_average()
    }

    fn inner_parts(self, a: &Analysis<'_>, gather: &Gather) -> Option<Partial> {
        let has_views = self.names.tables.iter().any(|t| t.is_view());
        if has_views || self.flags.named_locks || !MergePlanner::are_blocks_supported(a) {
            return None;
        }
        let links = a.semi_joins();
        let is_linked = |p: &PartialSelect| {
            let has_it = |l: &SemiJoin| l.from.0 == p.instance || l.to.0 == p.instance;
            links.iter().any(has_it)
        };
        // The join matches of a few rows are fewer than all groups.
        let compares = |i| a.pushdown_predicates(i).iter().any(|r| r.values.is_some());
        let is_few = |i| compares(i) || a.limit_pushdown(i).is_some();
        let has_few = (0..a.instances.len()).any(is_few);
        let parts = (0..a.blocks.len()).filter_map(|b| MergePlanner::of_block(a, b)?.inner_part());
        let parts = parts.filter(|p| self.can_combine(p) && !(has_few && is_linked(p)));
        let parts: Vec<PartialSelect> = parts.take(PARTS_MAX).collect();
        if parts.is_empty() {
            return None;
        }
        let instances: Vec<_> = parts.iter().map(|p| p.instance).collect();
        let rest = gather.without(a, &instances)?;
        let with_place = |p: PartialSelect| {
            let keyed = KeyedTable::of(a, p.instance);
            (p, keyed)
        };
        Some(Partial {
            is_linked: parts.iter().any(is_linked),
            parts: parts.into_iter().map(with_place).collect(),
            rest: Some(rest).filter(|g| !g.tables.is_empty()),
        })
    }
}

impl Partial {
    /// Routes the plan with the values of one execution; `None` if they or the session rule it out.
    pub(in crate::plan) fn route(
        &self,
        cx: &RouteContext<'_>,
        shards: &[ShardId],
    ) -> Option<PartialRoute> {
        if cx.session.cursor || cx.session.locked_tables || cx.session.select_limit.is_some() {
            return None;
        }
        let args = &cx.args;
        let mut positions = self.parts.iter().flat_map(|(part, _)| &part.positions);
        if positions.any(|(at, n)| args.count(*at) != Some(*n)) {
            return None;
        }
        let (mut splices, mut parts) = (Splices::default(), Vec::new());
        for (n, (part, keyed)) in self.parts.iter().enumerate() {
            let own = keyed
                .as_ref()
                .map_or_else(|| shards.into(), |k| k.at_least_one(args));
            parts.push(part.route(args, (n, own), &mut splices));
        }
        let is_nested = self.parts.iter().any(|(_, keyed)| keyed.is_some());
        if is_nested {
            splices.keep_column_names(args.text, args.tokens);
        }
        let gather = self.rest.as_ref().map(|g| g.route(cx)).transpose().ok()?;
        let first = *parts.first()?.shards.first()?;
        let mut all: Shards = gather.as_ref().map(GatherRoute::shards).unwrap_or_default();
        all.extend(parts.iter().flat_map(|p| p.shards.iter().copied()));
        all.sort_unstable();
        all.dedup();
        let is_sent = |at| self.parts.iter().any(|(p, _)| p.source.holds(at));
        Some(PartialRoute {
            shards: all,
            gather_shard: gather.as_ref().map_or(first, |c| c.gather_shard),
            parts,
            gather,
            is_nested,
            is_linked: self.is_linked,
            finish: splices.apply(args.text),
            finish_params: params_where(args, |at| !is_sent(at)),
        })
    }
}
