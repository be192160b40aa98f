//! Joins with a LIMIT that are ordered by one table, the leading table. A server reads its rows in that
//! order, looks up the matching rows and stops at the limit. The number of leading rows needed depends on the
//! data.

use crate::analyze::Analysis;
use crate::analyze::block::{AnalyzedExpr, Block, QueryPosition};
use crate::analyze::instance::TableInstanceId;
use crate::analyze::limit_pushdown::LimitPushdown;
use catalog::Table;
use sql::TokenRange;
use std::sync::Arc;

/// The leading table of a join with LIMIT.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeadingTable {
    /// The instance of the leading table.
    pub instance: TableInstanceId,
    /// The order and limit. LIMIT and OFFSET count rows of the join.
    pub first: LimitPushdown,
    /// The token range of the FROM list.
    pub from: TokenRange,
    /// The token range of the WHERE clause, including the keyword.
    pub conditions: Option<TokenRange>,
}

impl<'a> Analysis<'a> {
    /// The statement's leading table, if any. Also `None` if LIMIT counts rows of the table itself
    /// ([`Self::limit_pushdown`]).
    pub fn leading_table(&self) -> Option<LeadingTable> {
        let block = self.blocks.first()?;
        let clauses = block.clauses?;
        let query = block.query.map(|q| &self.queries[q]);
        let is_whole = query.is_none_or(|q| q.position == QueryPosition::Statement);
        let is_whole = is_whole && self.queries.first().is_none_or(|q| q.ctes.is_empty());
        if !is_whole || !self.uses_each_table_once() || self.instances.len() < 2 {
            return None;
        }
        let mut preserved = block
            .instances
            .iter()
            .filter(|i| !self.is_on_nullable_side(**i));
        let (instance, first) = preserved.find_map(|i| Some((*i, self.limit_of(block, *i)?)))?;
        if self.limit_pushdown(instance).is_some() || !self.pushes_own_conditions(block, instance) {
            return None;
        }
        // A separate query checks whether enough rows were fetched, and must match rows as the statement
        // does.
        if !self.joins_compatible_types() {
            return None;
        }
        let from = match query {
            Some(_) => clauses.from?.content,
            None => self.instances[instance].tokens?,
        };
        Some(LeadingTable {
            instance,
            first,
            from,
            conditions: clauses.conditions.map(|c| c.whole),
        })
    }

    fn uses_each_table_once(&self) -> bool {
        let is_single = |t: &Arc<Table>| !t.is_view() && self.instances_of(t.id).len() == 1;
        let mut tables = self.instances.iter().map(|i| i.table());
        tables.all(|table| table.is_some_and(is_single))
    }

    /// True if all conditions on table `i` alone are pushed down. A server that sorts evaluates them for all
    /// rows and may raise warnings, so the shards must evaluate them too.
    fn pushes_own_conditions(&self, block: &Block<'a>, i: TableInstanceId) -> bool {
        let pushed = self.pushdown_predicates(i);
        let is_own = |p: &&AnalyzedExpr<'a>| p.instances == [i] && p.queries.is_empty();
        let mut own = block.conditions.iter().filter(is_own);
        own.all(|p| pushed.iter().any(|r| Some(r.tokens) == p.tokens))
    }
}
