//! Plans the operators that may run a cross-shard read.

use super::broadcast::Broadcast;
use super::gather::Gather;
use super::lookup_join::LookupJoin;
use super::merge::Merge;
use super::merge::planner::MergePlanner;
use super::partial_aggregation::Partial;
use super::subquery::Subqueries;
use crate::analyze::Analysis;
use crate::plan::Planner;
use catalog::TableId;
use sql::TokenKind;

/// The operators other than a gather that may run a read.
#[derive(Debug, Clone, Default)]
pub struct ReadPlan {
    pub(crate) merge: Option<Merge>,
    pub(crate) lookup_join: Option<LookupJoin>,
    pub(crate) subqueries: Option<Subqueries>,
    pub(crate) broadcasts: Vec<Broadcast>,
    /// For each table, the plan that groups it before it is joined.
    pub(crate) table_aggregations: Vec<(TableId, Partial)>,
    pub(crate) partial: Option<Partial>,
    /// The joined tables and a sharding key that would co-locate them, for the error about too many rows.
    pub join_advice: Option<(String, String)>,
}

impl Planner<'_> {
    /// Plans a cross-shard query. `is_sharded_only` means that it has no unsharded table.
    pub(in crate::plan) fn read_plan(
        self,
        analysis: &mut Analysis<'_>,
        gather: Option<&Gather>,
        is_sharded_only: bool,
    ) -> ReadPlan {
        let mut plan = ReadPlan {
            merge: is_sharded_only.then(|| self.merge(analysis)).flatten(),
            ..ReadPlan::default()
        };
        if plan.merge.as_ref().is_some_and(|m| !m.has_formats()) {
            return plan;
        }
        plan.partial = self.partial(analysis, gather, None);
        if is_sharded_only && !analysis.needs_gather {
            return plan;
        }
        plan.join_advice = super::join_advice::of(analysis);
        if !self.is_decomposable(analysis) {
            return plan;
        }
        plan.lookup_join = self.lookup_join(analysis);
        plan.subqueries = self.subqueries(analysis);
        // Limit pushdown reads only the first rows, however large the tables are.
        if let Some(gather) = gather.filter(|g| g.leading.is_none()) {
            plan.broadcasts = self.broadcasts(analysis, gather);
            for table in super::broadcast::sharded_tables(analysis) {
                let grouped = self.partial(analysis, Some(gather), Some(table.id));
                plan.table_aggregations
                    .extend(grouped.map(|p| (table.id, p)));
            }
        }
        plan
    }

    /// True if the statement has side effects or depends on session state.
    pub(crate) fn needs_session(self) -> bool {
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
    pub(in crate::plan) fn is_decomposable(self, analysis: &Analysis<'_>) -> bool {
        let flags = self.flags;
        let has_effects = flags.stored_code || flags.non_deterministic || flags.may_block;
        !(self.needs_session() || has_effects || analysis.system)
            && self.tokens.iter().all(|t| t.kind != TokenKind::Hint)
            && MergePlanner::are_blocks_supported(analysis)
    }
}

impl ReadPlan {
    /// True if some operators apply only if a table is known to be large.
    pub fn depends_on_estimates(&self) -> bool {
        !self.broadcasts.is_empty() || !self.table_aggregations.is_empty()
    }
}
