//! Picks the first planned operator of a cross-shard read that applies to an execution.

use crate::bind::context::RouteContext;
use crate::bind::gather::GatherRoute;
use crate::bind::gather::estimate::Conditions::{Correlated, Independent};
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
        let copied = gather.copied_rows(estimates, limits.keys_max, Correlated, |_| true);
        // Grouping gives up the lookups, so it must pay even if they are as selective as they may be.
        let fewest = gather.copied_rows(estimates, limits.keys_max, Independent, |_| true);
        let total = |rows: &[u64]| rows.iter().fold(0u64, |sum, n| sum.saturating_add(*n));
        let is_forced = limits.large_rows == 0;
        let broadcast_pays = |broadcast: &Broadcast| {
            let sent = gather.copied_rows(estimates, limits.keys_max, Correlated, |t| {
                broadcast.sends(t)
            });
            // The rows are gathered first, and then copied to all shards in parallel.
            let setup = BROADCAST_SETUP_ROWS.min(limits.large_rows / 2);
            is_forced || total(&sent).saturating_mul(2).saturating_add(setup) < total(&copied)
        };
        let choice_for = |n: usize| {
            let table = gather.tables[n].table.sharded_id()?;
            let broadcasts = self.broadcast_to(table).is_some_and(broadcast_pays);
            let aggregates = self.aggregation_of(table).is_some()
                && (is_forced || fewest[n].saturating_mul(LOOKUP_ADVANTAGE) >= estimates[n].rows);
            let mut choice = PlanChoice {
                large_table: Some(table),
                ..PlanChoice::default()
            };
            if !broadcasts {
                choice.declined.insert(Strategy::Broadcast);
            }
            if !aggregates {
                choice.declined.insert(Strategy::TableAggregation);
            }
            (broadcasts || aggregates).then_some(choice)
        };
        // The largest table that has a plan which pays stays on its shards.
        let mut large =
            Vec::from_iter((0..copied.len()).filter(|n| copied[*n] >= limits.large_rows));
        large.sort_by_key(|n| copied[*n]);
        large
            .into_iter()
            .rev()
            .find_map(choice_for)
            .unwrap_or_default()
    }
}
