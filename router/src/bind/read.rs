//! Picks the first planned operator of a cross-shard read that applies to an execution.

use crate::bind::context::RouteContext;
use crate::bind::gather::GatherRoute;
use crate::bind::gather::estimate::RowEstimate;
use crate::bind::operator::Operator;
use crate::plan::select::broadcast::Broadcast;
use crate::plan::select::partial_aggregation::Partial;
use crate::plan::select::read_plan::ReadPlan;
use crate::plan::select::strategy::{PlanChoice, Strategy};
use catalog::{ShardId, TableId};

/// The cost of creating and dropping temporary tables on every shard, in copied rows.
const BROADCAST_SETUP_ROWS: u64 = 2_000;
/// Grouping a whole table does not pay if lookups would read less than one of this many rows.
const LOOKUP_ADVANTAGE: u64 = 4;

/// The row counts above which a gather should be avoided.
#[derive(Debug, Clone, Copy)]
pub struct CostLimits {
    /// A table of which a gather would copy at least this many rows is large. With 0, costs are ignored.
    pub large_rows: u64,
    /// The maximum number of lookup keys for one table.
    pub keys_max: u64,
}

impl ReadPlan {
    /// The first operator that applies to an execution on `shards`; `None` if only a gather remains.
    pub(super) fn route(&self, cx: &RouteContext<'_>, shards: &[ShardId]) -> Option<Operator> {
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
            _ => None,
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
