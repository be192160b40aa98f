//! Replaces a gather that is too large for one shard with a repartition.

use crate::analyze::context::PlanContext;
use crate::bind::broadcast::colocated_operators;
use crate::bind::context::RouteContext;
use crate::bind::explain::Explanation;
use crate::bind::gather::GatherRoute;
use crate::bind::insert_select::InsertSelectRoute;
use crate::bind::node::{Child, Node, Properties};
use crate::bind::operator::Operator;
use crate::bind::staged_write::StageRoute;
use crate::plan::dml::staged_write::StagedEffect;
use crate::plan::select::gather::RowLocation;
use crate::plan::select::gather::reopen::ReopenRewrite;
use crate::plan::select::repartition::{
    Partitioning, RepartitionFacts, RepartitionPlanner, RowDistribution,
};
use crate::plan::select::strategy::Strategy;
use crate::plan::{QueryPlan, Shards};
use sql::Lexed;

/// A repartitioned query with the values of one execution.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RepartitionRoute {
    /// Fills the temporary tables, on all shards of its partitioning.
    pub gather: GatherRoute,
    /// The tables that stay are not copied, so the query must run on the connections that the fetches read.
    pub is_in_place: bool,
    /// The statement that the children run, if it is not the client's.
    pub rewrite: Option<ReopenRewrite>,
    /// The operators that may run the statement then, in order of preference; never empty.
    pub children: Vec<Operator>,
}

impl QueryPlan {
    /// False if no gather of this statement can be replaced, whatever the sizes of its tables.
    pub fn may_repartition(&self, cx: &RouteContext<'_>) -> bool {
        let flags = self.flags;
        let needs_one_server = flags.writes_user_variables
            || flags.sets_last_insert_id
            || flags.named_locks
            || flags.sequences
            || flags.server_specific
            || flags.loads;
        // Other sessions would skip every row that is fetched.
        let is_limited = flags.skips_locked || cx.session.cursor || cx.session.locked_tables;
        cx.session.choice.allows(Strategy::Repartition) && !needs_one_server && !is_limited
    }

    /// The operator that does the work of `gathered`, a gather or a staged write, on several shards.
    /// `can_stay_in_place` means that the session's connections may get temporary tables.
    pub fn repartition(
        &self,
        gathered: &Operator,
        ctx: PlanContext<'_>,
        cx: &RouteContext<'_>,
        facts: RepartitionFacts<'_>,
        can_stay_in_place: bool,
    ) -> Option<Operator> {
        let planner = RepartitionPlanner {
            ctx,
            text: cx.args.text,
            tokens: cx.args.tokens,
            flags: self.flags,
            facts,
        };
        let plan = || match gathered {
            Operator::Gather(gather) if gather.searches.is_empty() => {
                let route = RepartitionRoute::of(planner, gather, cx, can_stay_in_place)?;
                Some(Operator::Repartition(Box::new(route)))
            }
            Operator::Stage(stage) if stage.gather.searches.is_empty() => {
                stage.repartitioned(planner, cx)
            }
            // The rows of one shard are written as they arrive.
            Operator::InsertSelect(insert) if insert.stage.properties().read_shards().len() > 1 => {
                let spooled = insert.spooled_on(cx.catalog.open_shards().collect());
                Some(Operator::InsertSelect(Box::new(spooled)))
            }
            _ => None,
        };
        sql::budget::within(cx.args.tokens.len(), plan).ok()?
    }
}

impl RepartitionRoute {
    fn of(
        planner: RepartitionPlanner<'_>,
        gather: &GatherRoute,
        cx: &RouteContext<'_>,
        can_stay_in_place: bool,
    ) -> Option<Self> {
        let query = planner.query()?;
        let partitioning = query.partitioning;
        let text = query
            .rewrite
            .as_ref()
            .map_or(cx.args.text, |rewrite| &rewrite.text);
        let lexed = Lexed::new(text, planner.ctx.mode, planner.ctx.flavor).ok()?;
        let mut inner = *cx;
        inner.args.text = text;
        inner.args.tokens = &lexed.tokens;
        let children = colocated_operators(
            &partitioning.shards,
            query.is_scatter,
            query.merge.as_ref(),
            query.partial.as_ref(),
            &inner,
        );
        let rows_of = |is_local: bool| {
            let names = gather.tables.iter().map(|copied| &copied.table.name);
            let own =
                names.filter(|name| (*partitioning.of(name) == RowDistribution::Local) == is_local);
            own.map(planner.facts.rows_of).reduce(u64::saturating_add)
        };
        // On each shard, the smaller side is copied to the connection of the larger one.
        let is_in_place =
            can_stay_in_place && query.rewrite.is_none() && rows_of(true) >= rows_of(false);
        let mut gather = gather.partitioned(partitioning.clone());
        if is_in_place {
            gather.tables.retain(|copied| {
                *partitioning.of(&copied.table.name) != RowDistribution::Local
                    && !matches!(copied.table.rows, RowLocation::Anywhere)
            });
        }
        (!children.is_empty()).then_some(Self {
            gather,
            is_in_place,
            rewrite: query.rewrite,
            children,
        })
    }
}

impl StageRoute {
    /// This write with a staging table on each shard, or else with a repartition as its input.
    fn repartitioned(
        &self,
        planner: RepartitionPlanner<'_>,
        cx: &RouteContext<'_>,
    ) -> Option<Operator> {
        let staged = &self.staged;
        let changed = match staged.effect {
            StagedEffect::Changed => &staged.targets[..],
            StagedEffect::Added(_) => &[],
        };
        let is_required = planner.facts.is_required;
        if let Some(partitioning) = planner.write(changed, |analysis| {
            staged.can_run_in_parts(analysis, is_required)
        }) {
            return Some(Operator::Stage(Box::new(Self {
                gather: self.gather.partitioned(partitioning),
                staged: staged.clone(),
            })));
        }
        let insert = InsertSelectRoute::with_any_input(self, cx).filter(|_| is_required)?;
        let spooled = insert.spooled_on(cx.catalog.open_shards().collect());
        Some(Operator::InsertSelect(Box::new(spooled)))
    }
}

impl GatherRoute {
    /// This route to all shards of `partitioning`. No shard has all keys or first rows of a table, so those
    /// cannot reduce the fetches.
    fn partitioned(&self, partitioning: Partitioning) -> Self {
        let mut route = self.clone();
        route.gather_shard = partitioning.shards[0];
        route.partitioning = Some(partitioning);
        route.leading = None;
        route.tie_breakers = None;
        for fetch in route
            .tables
            .iter_mut()
            .flat_map(|copied| copied.all_fetches_mut())
        {
            fetch.links.clear();
            fetch.first = None;
            fetch.is_total = false;
        }
        route
    }

    /// The shards that get temporary tables.
    pub fn destinations(&self) -> Shards {
        match &self.partitioning {
            Some(partitioning) => partitioning.shards.clone(),
            None => [self.gather_shard][..].into(),
        }
    }
}

impl Node for RepartitionRoute {
    fn properties(&self) -> Properties<'_> {
        let partitioning = self.gather.partitioning.as_ref();
        Properties {
            name: "repartition",
            shards: partitioning.map_or(&[], |partitioning| &partitioning.shards),
            strategy: Some(Strategy::Repartition),
            gather: Some(&self.gather),
            gather_shard: Some(self.gather.gather_shard),
            needs_read_views: self.is_in_place,
            ..Properties::default()
        }
    }

    fn describe(&self, out: &mut Explanation<'_>) {
        let effect = if self.is_in_place {
            "the fetched rows are sent to the shards of the other tables for the first child that applies"
        } else {
            "the fetched rows fill temporary tables on the shards for the first child that applies"
        };
        out.put("effect", effect);
    }

    fn children(&self) -> Vec<Child<'_>> {
        let mut all = self.gather.fetch_nodes();
        all.extend(
            self.children
                .iter()
                .map(|child| Child::Operator(child.node())),
        );
        all
    }
}
