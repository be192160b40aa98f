//! Plans the operators that may run a cross-shard read, and picks the first one that applies to an execution.

use super::broadcast::Broadcast;
use super::gather::cost::RowEstimate;
use super::gather::{Gather, GatherRoute};
use super::lookup_join::LookupJoin;
use super::merge::Merge;
use super::merge::planner::MergePlanner;
use super::partial_aggregation::Partial;
use super::strategy::{PlanChoice, Strategy};
use super::subquery::Subqueries;
use crate::analyze::Analysis;
use crate::plan::{Operator, Planner, RouteContext};
use catalog::{ShardId, TableId};
use sql::TokenKind;

/// The cost of creating and dropping temporary tables on every shard, in copied rows.
const BROADCAST_SETUP_ROWS: u64 = 2_000;
/// Grouping a whole table does not pay if lookups would read less than one of this many rows.
const LOOKUP_ADVANTAGE: u64 = 4;

/// The operators other than a gather that may run a read.
#[derive(Debug, Clone, Default)]
pub struct ReadPlan {
    merge: Option<Merge>,
    lookup_join: Option<LookupJoin>,
    subqueries: Option<Subqueries>,
    broadcasts: Vec<Broadcast>,
    /// For each table, the plan that groups it before it is joined.
    table_aggregations: Vec<(TableId, Partial)>,
    partial: Option<Partial>,
    /// The joined tables and a sharding key that would co-locate them, for the error about too many rows.
    pub join_advice: Option<(String, String)>,
}

/// The row counts above which a gather should be avoided.
#[derive(Debug, Clone, Copy)]
pub struct CostLimits {
    /// A table of which a gather would copy at least this many rows is large. With 0, costs are ignored.
    pub large_rows: u64,
    /// The maximum number of lookup keys for one table.
    pub keys_max: u64,
}

impl Planner<'_> {
    /// Plans a cross-shard query. `is_sharded_only` means that it has no unsharded table.
    pub(in crate::plan) fn read_plan(
        self,
        a: &mut Analysis<'_>,
        gather: Option<&Gather>,
        is_sharded_only: bool,
    ) -> ReadPlan {
        let mut plan = ReadPlan {
            merge: is_sharded_only.then(|| self.merge(a)).flatten(),
            ..ReadPlan::default()
        };
        if plan.merge.as_ref().is_some_and(|m| !m.has_formats()) {
            return plan;
        }
        plan.partial = self.partial(a, gather, None);
        if is_sharded_only && !a.needs_gather {
            return plan;
        }
        plan.join_advice = super::join_advice::of(a);
        if !self.is_decomposable(a) {
            return plan;
        }
        plan.lookup_join = self.lookup_join(a);
        plan.subqueries = self.subqueries(a);
        // Limit pushdown reads only the first rows, however large the tables are.
        if let Some(gather) = gather.filter(|g| g.leading.is_none()) {
            plan.broadcasts = self.broadcasts(a, gather);
            for table in super::broadcast::sharded_tables(a) {
                let grouped = self.partial(a, Some(gather), Some(table.id));
                plan.table_aggregations
                    .extend(grouped.map(|p| (table.id, p)));
            }
        }
        plan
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
            || flags.named_locks
            || flags.server_specific
    }

    /// True if parts of the statement give the same results as statements of their own, on any shard.
    fn is_decomposable(self, a: &Analysis<'_>) -> bool {
        let flags = self.flags;
        let has_effects = flags.stored_code || flags.non_deterministic || flags.may_block;
        !(self.needs_session() || has_effects || a.system)
            && self.tokens.iter().all(|t| t.kind != TokenKind::Hint)
            && MergePlanner::are_blocks_supported(a)
    }
}

impl ReadPlan {
    /// The first operator that applies to an execution on `shards`; `None` if only a gather remains.
    pub(in crate::plan) fn route(
        &self,
        cx: &RouteContext<'_>,
        shards: &[ShardId],
    ) -> Option<Operator> {
        let choice = cx.session.choice;
        let merge = self
            .merge
            .as_ref()
            .filter(|_| choice.allows(Strategy::Merge));
        if let Some(route) = merge.and_then(|m| m.route(cx, shards)) {
            return Some(Operator::Merge(Box::new(route)));
        }
        if cx.session.cursor || cx.session.locked_tables {
            return None;
        }
        let route = |strategy| match strategy {
            Strategy::LookupJoin => {
                let route = self.lookup_join.as_ref()?.route(cx, shards)?;
                Some(Operator::LookupJoin(Box::new(route)))
            }
            Strategy::Subqueries => {
                let route = self.subqueries.as_ref()?.route(cx, shards)?;
                Some(Operator::Subqueries(Box::new(route)))
            }
            Strategy::Broadcast => {
                let route = self.broadcast_to(choice.large_table?)?.route(cx)?;
                Some(Operator::Broadcast(Box::new(route)))
            }
            Strategy::TableAggregation => self.aggregation_of(choice.large_table?)?.route(cx),
            Strategy::PartialAggregation => self.partial.as_ref()?.route(cx),
            Strategy::Merge | Strategy::Gather => None,
        };
        let in_order = [
            Strategy::LookupJoin,
            Strategy::Subqueries,
            Strategy::Broadcast,
            Strategy::TableAggregation,
            Strategy::PartialAggregation,
        ];
        in_order
            .into_iter()
            .filter(|s| choice.allows(*s))
            .find_map(route)
    }

    fn broadcast_to(&self, table: TableId) -> Option<&Broadcast> {
        self.broadcasts.iter().find(|b| b.is_local(table))
    }

    fn aggregation_of(&self, table: TableId) -> Option<&Partial> {
        let found = self.table_aggregations.iter().find(|(t, _)| *t == table);
        found.map(|(_, partial)| partial)
    }

    /// True if some operators apply only if a table is known to be large.
    pub fn depends_on_estimates(&self) -> bool {
        !self.broadcasts.is_empty() || !self.table_aggregations.is_empty()
    }

    /// Chooses by the estimates for the tables of `gather`, which are in the same order.
    pub fn choose(
        &self,
        gather: &GatherRoute,
        estimates: &[RowEstimate],
        limits: CostLimits,
    ) -> PlanChoice {
        let copied = gather.copied_rows(estimates, limits.keys_max, |_| true);
        let has_plan =
            |table| self.broadcast_to(table).is_some() || self.aggregation_of(table).is_some();
        let tables = gather.tables.iter().zip(copied.iter().zip(estimates));
        let tables =
            tables.filter_map(|(t, (rows, own))| Some((t.table.sharded_id()?, *rows, own.rows)));
        let largest = tables.filter(|t| has_plan(t.0)).max_by_key(|t| t.1);
        let Some((table, rows, own_rows)) = largest.filter(|t| t.1 >= limits.large_rows) else {
            return PlanChoice::default();
        };
        let mut choice = PlanChoice {
            large_table: Some(table),
            ..PlanChoice::default()
        };
        if limits.large_rows == 0 {
            return choice;
        }
        if rows.saturating_mul(LOOKUP_ADVANTAGE) < own_rows {
            choice.declined.insert(Strategy::TableAggregation);
        }
        if let Some(broadcast) = self.broadcast_to(table) {
            let sent = gather.copied_rows(estimates, limits.keys_max, |t| broadcast.sends(t));
            let total = |rows: &[u64]| rows.iter().fold(0u64, |sum, n| sum.saturating_add(*n));
            // The rows are gathered first, and then copied to all shards in parallel.
            let setup = BROADCAST_SETUP_ROWS.min(limits.large_rows / 2);
            if total(&sent).saturating_mul(2).saturating_add(setup) >= total(&copied) {
                choice.declined.insert(Strategy::Broadcast);
            }
        }
        choice
    }
}
