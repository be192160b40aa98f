//! Checks that the sharded row sources of a block are joined on the sharding key, so that joined rows are on
//! the same shard.

use super::LocalityChecker;
use super::distribution::{Distribution, ShardedRows};
use crate::analyze::block::{
    AnalyzedExpr, Block, BlockId, Body, ColumnRef, FromItem, JoinKind, QueryId,
};
use crate::analyze::expr_children::is_name;
use crate::analyze::instance::TableInstanceId;
use sqlparser::ast::Expr;
use std::rc::Rc;

/// The sharded row sources of a block. Rows that are joined have the same key.
#[derive(Default)]
pub(super) struct ShardedSources<'s> {
    tables: Vec<(TableInstanceId, Rc<ShardedRows<'s>>)>,
    /// The tables on the nullable side of an outer join.
    nullable_tables: Vec<TableInstanceId>,
}

impl<'s> ShardedSources<'s> {
    /// True if the block has no sharded source, so that every shard has the same rows.
    pub(super) fn is_replicated(&self) -> bool {
        self.tables.is_empty()
    }

    pub(super) fn first(&self) -> Option<&ShardedRows<'s>> {
        self.tables.first().map(|(_, sharded)| &**sharded)
    }

    /// The sources that contribute a row to every row of the block.
    pub(super) fn non_nullable(
        &self,
    ) -> impl Iterator<Item = &(TableInstanceId, Rc<ShardedRows<'s>>)> {
        let all = self.tables.iter();
        all.filter(|(i, _)| !self.nullable_tables.contains(i))
    }
}

impl<'s, 'a> LocalityChecker<'s, 'a> {
    /// The sharded sources of an uncorrelated block; `None` if the block is not shard-local.
    pub(super) fn sharded_sources(&self, id: BlockId) -> Option<ShardedSources<'s>> {
        let expressions = self.a.block_expressions(id);
        let sources = self.sources_with(id, &expressions)?;
        let mut partitions = self.a.window_partitions(id, &expressions).into_iter();
        let are_windows_local =
            sources.is_replicated() || partitions.all(|by| self.has_key(by.into_iter(), &sources));
        are_windows_local.then_some(sources)
    }

    /// The sharded sources of a block, if they are co-located with each other and with the subqueries of
    /// `expressions`.
    pub(super) fn sources_with(
        &self,
        id: BlockId,
        expressions: &[&AnalyzedExpr<'a>],
    ) -> Option<ShardedSources<'s>> {
        let block = &self.a.blocks[id];
        if block.has_outer_aggregate {
            return None;
        }
        let tables = self.tables(block)?;
        let all: Vec<_> = tables.iter().map(|(i, _)| *i).collect();
        let edges = self.edges(block);
        let reaches_all =
            |start: &TableInstanceId| self.reached(vec![*start], &all, &edges).len() == all.len();
        if !all.is_empty() && !all.iter().any(reaches_all)
            || preserves_replicated_rows(&block.from, &all)
        {
            return None;
        }
        let nullable = all.iter().filter(|i| self.a.is_on_nullable_side(**i));
        let sources = ShardedSources {
            tables,
            nullable_tables: nullable.copied().collect(),
        };
        let fits = |expression: &&AnalyzedExpr<'a>| {
            let mut queries = expression.queries.iter();
            queries.all(|q| {
                self.is_colocated_subquery(*q, &all) || self.is_key_in(block, expression, &sources)
            })
        };
        expressions.iter().all(fits).then_some(sources)
    }

    fn tables(&self, block: &Block<'a>) -> Option<Vec<(TableInstanceId, Rc<ShardedRows<'s>>)>> {
        let mut out = Vec::new();
        for &i in &block.instances {
            if let Distribution::Sharded(sharded) = self.instance(i)? {
                out.push((i, sharded));
            }
        }
        Some(out)
    }

    /// True if all rows that a subquery can use for an outer row are on that row's shard. `outer_tables`
    /// lists the outer tables whose keys determine the shard.
    fn is_colocated_subquery(&self, query_id: QueryId, outer_tables: &[TableInstanceId]) -> bool {
        let query = &self.a.queries[query_id];
        let mut tail = query.expressions().into_iter().flat_map(|p| &p.queries);
        let is_block = matches!(query.body, Body::Block(_));
        let tail_belongs = is_block || tail.all(|q| self.is_colocated_subquery(*q, outer_tables));
        tail_belongs && self.is_colocated_body(&query.body, outer_tables)
    }

    fn is_colocated_body(&self, body: &Body<'a>, outer_tables: &[TableInstanceId]) -> bool {
        match body {
            Body::Block(b) => self.is_colocated_block(*b, outer_tables),
            Body::Query(q) => self.is_colocated_subquery(*q, outer_tables),
            Body::Set { left, right, .. } => {
                self.is_colocated_body(left, outer_tables)
                    && self.is_colocated_body(right, outer_tables)
            }
            Body::Rows(expressions) => expressions.iter().all(|p| p.queries.is_empty()),
            Body::Unknown => false,
        }
    }

    fn is_colocated_block(&self, id: BlockId, outer_tables: &[TableInstanceId]) -> bool {
        let block = &self.a.blocks[id];
        let Some(tables) = self.tables(block).filter(|_| !block.has_outer_aggregate) else {
            return false;
        };
        let own: Vec<_> = tables.iter().map(|(i, _)| *i).collect();
        let reached = self.reached(outer_tables.to_vec(), &own, &self.edges(block));
        let expressions = self.a.block_expressions(id);
        let mut queries = expressions.iter().flat_map(|p| &p.queries);
        own.iter().all(|i| reached.contains(i))
            && queries.all(|q| self.is_colocated_subquery(*q, &reached))
    }

    /// True for a condition `key IN (SELECT key ...)`: rows with an equal key are on the same shard.
    fn is_key_in(
        &self,
        block: &Block<'a>,
        expression: &AnalyzedExpr<'a>,
        sources: &ShardedSources<'s>,
    ) -> bool {
        let Expr::InSubquery {
            expr,
            negated: false,
            ..
        } = expression.expr
        else {
            return false;
        };
        let is_condition = block.conditions.iter().any(|c| std::ptr::eq(c, expression));
        let ([column], [q]) = (&expression.columns[..], &expression.queries[..]) else {
            return false;
        };
        let Some(Distribution::Sharded(rows)) =
            self.query(*q).filter(|_| is_condition && is_name(expr))
        else {
            return false;
        };
        let Body::Block(b) = self.a.queries[*q].body else {
            return false;
        };
        let has_same_key = |own: &ShardedRows<'_>| {
            let one = own.group == rows.group && own.key.len() == 1;
            one && own.key[0].is_compatible(rows.key[0])
        };
        let selects_key = self.a.blocks[b].items.len() == 1 && rows.columns.len() == 1;
        let is_key = self.part_of(column, sources) == Some(0);
        selects_key && is_key && sources.first().is_some_and(has_same_key)
    }

    /// The index of the key column that a column reference equals in every row of the block.
    pub(super) fn part_of(
        &self,
        column: &ColumnRef<'a>,
        sources: &ShardedSources<'s>,
    ) -> Option<usize> {
        let (i, part) = self.key_column(column)?;
        let mut non_nullable = sources.non_nullable();
        non_nullable.any(|(own, _)| *own == i).then_some(part)
    }

    /// True if `columns` include the whole sharding key.
    pub(super) fn has_key<'c>(
        &self,
        columns: impl Iterator<Item = &'c ColumnRef<'a>>,
        sources: &ShardedSources<'s>,
    ) -> bool
    where
        'a: 'c,
    {
        let parts: Vec<_> = columns.filter_map(|c| self.part_of(c, sources)).collect();
        let width = sources.first().map_or(0, |sharded| sharded.key.len());
        width > 0 && (0..width).all(|part| parts.contains(&part))
    }
}

/// True if an outer join preserves rows that every shard has while its nullable side is sharded.
fn preserves_replicated_rows(from: &[FromItem<'_>], sharded: &[TableInstanceId]) -> bool {
    let has = |item: &FromItem<'_>| item.instances().iter().any(|i| sharded.contains(i));
    from.iter().any(|item| {
        let FromItem::Join(join) = item else {
            return false;
        };
        let (preserved, nullable) = match join.kind {
            JoinKind::Right => (&join.right, &join.left),
            _ => (&join.left, &join.right),
        };
        let is_outer = matches!(join.kind, JoinKind::Left | JoinKind::Right);
        is_outer && has(nullable) && !has(preserved)
            || preserves_replicated_rows(std::slice::from_ref(&join.left), sharded)
            || preserves_replicated_rows(std::slice::from_ref(&join.right), sharded)
    })
}
