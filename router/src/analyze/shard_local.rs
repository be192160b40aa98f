//! Detects shard-local statements: those whose subqueries, derived tables, groups and windows only combine
//! rows with the same sharding key value. A shard has all rows of its keys, so each shard can execute such a
//! statement independently.

mod distribution;
mod joins;
mod key_equalities;

use crate::analyze::Analysis;
use crate::analyze::block::{Block, BlockId, Body, Query, QueryPosition};
use crate::analyze::calls::Call;
use crate::analyze::instance::TableInstanceId;
use catalog::{Placement, TableId};
use distribution::{Distribution, DistributionCache};
use errors::Obstacle;
use joins::ShardedSources;
use sql::TokenRange;
use sqlparser::ast::SetOperator;

/// Marks a statement whose rows each shard can compute independently.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ShardLocal {
    /// Groups are shard-local too: no group has rows on two shards.
    pub has_whole_groups: bool,
}

/// Checks a finished analysis for shard locality.
struct LocalityChecker<'s, 'a> {
    a: &'s Analysis<'a>,
    /// The memoized row distribution of each query.
    known: DistributionCache<'s>,
}

impl Analysis<'_> {
    /// Clears the obstacle if the statement only combines rows of the same key. Only the top-level order,
    /// limit and groups then remain to be merged.
    pub(crate) fn check_shard_local(&mut self) {
        if self.obstacle.is_none() || !self.can_be_shard_local() {
            return;
        }
        if let Some((shard_local, obstacle)) = LocalityChecker::new(self).statement() {
            self.shard_local = Some(shard_local);
            self.obstacle = obstacle;
            self.needs_gather = false;
        }
    }

    fn can_be_shard_local(&self) -> bool {
        let is_certain = self.doubt.is_none() && self.is_understood && !self.has_unknown_syntax;
        is_certain
            && self.calls.iter().all(Call::is_shard_independent)
            && !self.sharded().is_empty()
    }

    /// True if the rows that a write changes or inserts are the union of those that it finds on each shard.
    pub(crate) fn is_shard_local_write(&self) -> bool {
        let Some(first) = self.blocks.first().filter(|_| self.can_be_shard_local()) else {
            return false;
        };
        let checker = LocalityChecker::new(self);
        match first.query {
            None => checker.statement().is_some(),
            Some(_) => matches!(checker.query(0), Some(Distribution::Sharded(_))),
        }
    }

    /// Applies `plan` to the statement as it would be if every shard had all rows of `tables`. `None` if it
    /// would not be shard-local even then.
    pub(crate) fn with_broadcast<T>(
        &mut self,
        tables: &[TableId],
        plan: impl FnOnce(&Self) -> Option<T>,
    ) -> Option<T> {
        self.broadcast = tables.to_vec();
        let before = (self.shard_local, self.obstacle.take(), self.needs_gather);
        let locality = LocalityChecker::new(self).statement();
        let planned = locality.and_then(|(shard_local, obstacle)| {
            self.shard_local = Some(shard_local);
            self.obstacle = obstacle;
            self.needs_gather = false;
            plan(self)
        });
        (self.shard_local, self.obstacle, self.needs_gather) = before;
        self.broadcast.clear();
        planned
    }

    /// True if the rows that pass a block's FROM and WHERE are the union of those on each shard.
    pub(crate) fn has_colocated_source(&self, id: BlockId) -> bool {
        let expressions = self.blocks[id].source_conditions();
        let sources = LocalityChecker::new(self).sources_with(id, &expressions);
        sources.is_some_and(|s| !s.is_replicated())
    }

    /// True if the subqueries in the SET of an UPDATE need only rows on the shard of the updated row.
    pub(crate) fn has_colocated_values(&self) -> bool {
        let values = Vec::from_iter(self.blocks[0].assignments.iter().map(|set| &set.value));
        !self.any_placement(|placement| matches!(placement, Placement::Single(_)))
            && LocalityChecker::new(self)
                .sources_with(0, &values)
                .is_some()
    }

    /// The sharded instances within a token range that are read where they are stored.
    pub(crate) fn local_instances(&self, tokens: TokenRange) -> Vec<TableInstanceId> {
        let is_local = |i: &TableInstanceId| {
            let instance = &self.instances[*i];
            instance.tokens.is_none_or(|own| tokens.holds(own))
                && instance
                    .table()
                    .is_some_and(|t| !self.broadcast.contains(&t.id))
        };
        self.sharded().into_iter().filter(is_local).collect()
    }
}

impl<'s, 'a> LocalityChecker<'s, 'a> {
    fn new(analysis: &'s Analysis<'a>) -> Self {
        let known = DistributionCache::new(analysis.queries.len());
        let out = Self { a: analysis, known };
        // A CTE references earlier ones; visiting them in order keeps the recursion shallow.
        for (id, query) in analysis.queries.iter().enumerate() {
            if matches!(query.position, QueryPosition::With(_)) {
                out.query(id);
            }
        }
        out
    }

    /// Returns the locality and what remains to be merged; `None` if the statement is not shard-local.
    fn statement(&self) -> Option<(ShardLocal, Option<Obstacle>)> {
        let first = self.a.blocks.first()?;
        if first.query.is_none() {
            return self.dml(first);
        }
        let query = self.a.queries.first()?;
        match &query.body {
            Body::Block(b) => self.select(query, *b),
            Body::Set {
                operator: SetOperator::Union,
                all: true,
                ..
            } => {
                let clause = match () {
                    () if query.expressions().iter().any(|p| !p.queries.is_empty()) => return None,
                    () if !query.order_by.is_empty() => Some("ORDER BY"),
                    () => query.has_limit().then_some("LIMIT"),
                };
                let obstacle = clause.map(|clause| Obstacle::Clause { clause });
                let rows = self.body(&query.body)?;
                let shard_local = ShardLocal {
                    has_whole_groups: true,
                };
                matches!(rows, Distribution::Sharded(_)).then_some((shard_local, obstacle))
            }
            _ => None,
        }
    }

    /// Checks an UPDATE or DELETE, in which each shard must change only its own rows.
    fn dml(&self, block: &Block<'a>) -> Option<(ShardLocal, Option<Obstacle>)> {
        let is_plain = block.order_by.is_empty() && block.limit.is_none() && block.items.is_empty();
        let sources = self.sharded_sources(0).filter(|_| is_plain)?;
        let shard_local = ShardLocal {
            has_whole_groups: false,
        };
        (!sources.is_replicated()).then_some((shard_local, None))
    }

    fn select(&self, query: &Query<'a>, id: BlockId) -> Option<(ShardLocal, Option<Obstacle>)> {
        let block = &self.a.blocks[id];
        let sources = self.sharded_sources(id).filter(|j| !j.is_replicated())?;
        let aggregates = self.has_aggregates(id);
        let shard_local = ShardLocal {
            has_whole_groups: self.has_local_groups(id, &sources),
        };
        let clause = match () {
            () if !query.order_by.is_empty() => Some("ORDER BY"),
            () if query.has_limit() => Some("LIMIT"),
            () if block.is_distinct() => Some("DISTINCT"),
            () if !block.group_by.is_empty() => Some("GROUP BY"),
            () if !block.having.is_empty() => Some("HAVING"),
            () => None,
        };
        let obstacle = match clause {
            Some(clause) => Some(Obstacle::Clause { clause }),
            None => aggregates.then_some(Obstacle::Aggregate),
        };
        Some((shard_local, obstacle))
    }

    /// True if all rows that grouping or DISTINCT combines have the same key.
    fn has_local_groups(&self, id: BlockId, sources: &ShardedSources<'s>) -> bool {
        let block = &self.a.blocks[id];
        let groups = !self.has_groups(id) || self.is_grouped_by_key(block, sources);
        groups && (!block.is_distinct() || self.selects_key(block, sources))
    }

    /// True if a block aggregates rows.
    fn has_groups(&self, id: BlockId) -> bool {
        let block = &self.a.blocks[id];
        !block.group_by.is_empty() || !block.having.is_empty() || self.has_aggregates(id)
    }

    fn has_aggregates(&self, id: BlockId) -> bool {
        let expressions = self.a.block_expressions(id);
        let mut calls = expressions.iter().flat_map(|p| &p.calls);
        calls.any(|c| self.a.calls[*c].is_aggregate())
    }

    /// True if all rows of a group have the same key.
    fn is_grouped_by_key(&self, block: &Block<'a>, sources: &ShardedSources<'s>) -> bool {
        let groups = block
            .group_by
            .iter()
            .filter_map(|p| block.resolved(p)?.plain_column());
        !block.has_rollup && self.has_key(groups, sources)
    }

    /// True if equal rows of a select list have the same key.
    fn selects_key(&self, block: &Block<'a>, sources: &ShardedSources<'s>) -> bool {
        let items = (0..block.items.len()).filter_map(|n| block.value(n)?.plain_column());
        self.has_key(items, sources)
    }
}
