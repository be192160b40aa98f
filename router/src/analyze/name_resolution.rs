//! Name resolution after the tree is built: which tables each expression references, and which queries are
//! correlated.

mod columns;
mod names;

use crate::analyze::Analysis;
use crate::analyze::block::*;
use crate::analyze::instance::TableInstanceId;
use names::{Clause, Names};

impl Analysis<'_> {
    /// Resolves column names and records the instances that expressions and queries reference.
    pub(super) fn resolve(&mut self) {
        let names = Names::of(self);
        for (id, block) in self.blocks.iter_mut().enumerate() {
            expressions_mut(block, &mut |clause, only, expression| {
                names.resolve(Some(id), clause, only, expression);
            });
        }
        for query in &mut self.queries {
            let block = match query.body {
                Body::Block(b) => Some(b),
                _ => None,
            };
            for item in &mut query.order_by {
                names.resolve(block, Clause::Order, None, &mut item.value);
            }
            rows_mut(&mut query.body, &mut |expression| {
                names.resolve(None, Clause::Other, None, expression)
            });
        }
        // Inner queries have larger indexes, so reverse order finishes them before their outer queries.
        for id in (0..self.queries.len()).rev() {
            self.collect_references(id);
        }
        for id in 0..self.blocks.len() {
            if self.blocks[id].query.is_none() {
                self.finish_block(id);
            }
        }
    }

    /// Records a query's references to outer blocks.
    fn collect_references(&mut self, id: QueryId) {
        let mut uses = Uses::default();
        let own = |b: &Block<'_>| b.query == Some(id);
        let blocks: Vec<BlockId> = (0..self.blocks.len())
            .filter(|b| own(&self.blocks[*b]))
            .collect();
        for &b in &blocks {
            uses.add(&self.finish_block(b));
        }
        for inner in id + 1..self.queries.len() {
            let position = self.queries[inner].position;
            let is_part = match position {
                QueryPosition::With(q) | QueryPosition::Operand(q) => q == id,
                QueryPosition::From(i) => blocks.contains(&self.instances[i].block),
                // Subqueries are accounted for with the expressions that contain them.
                QueryPosition::Statement | QueryPosition::Expression(_) => false,
            };
            if is_part {
                uses.add(&Uses::of_query(&self.queries[inner]));
            }
        }
        let mut order_by = std::mem::take(&mut self.queries[id].order_by);
        for item in &mut order_by {
            uses.add(&self.finish_expression(&mut item.value));
        }
        let mut body = std::mem::replace(&mut self.queries[id].body, Body::Unknown);
        rows_mut(&mut body, &mut |expression| {
            uses.add(&self.finish_expression(expression))
        });
        let query = &mut self.queries[id];
        query.order_by = order_by;
        query.body = body;
        uses.instances
            .retain(|i| !blocks.contains(&self.instances[*i].block));
        query.outer = uses.instances;
        query.has_unresolved = uses.has_unresolved;
    }

    /// Adds to each expression of a block the instances that its subqueries reference in this or an outer
    /// block.
    fn finish_block(&mut self, id: BlockId) -> Uses {
        let mut uses = Uses::default();
        let kind = self.blocks[id].kind;
        let mut block = std::mem::replace(&mut self.blocks[id], Block::new(kind, None, None));
        let mut has_outer_aggregate = false;
        expressions_mut(&mut block, &mut |_, _, expression| {
            uses.add(&self.finish_expression(expression));
            has_outer_aggregate |= self.has_outer_aggregate(id, expression);
        });
        block.has_outer_aggregate = has_outer_aggregate;
        self.blocks[id] = block;
        uses
    }

    /// True if an aggregate function references only columns of outer blocks.
    fn has_outer_aggregate(&self, block: BlockId, expression: &AnalyzedExpr<'_>) -> bool {
        let is_outer = |i: &TableInstanceId| self.instances[*i].block != block;
        if !expression.instances.iter().any(is_outer) {
            return false;
        }
        let aggregates = self.calls_of(expression).filter(|c| c.is_aggregate());
        for call in aggregates {
            // References in a subquery of the aggregate count as well.
            if !expression.queries.is_empty() {
                return true;
            }
            let inside =
                |c: &&ColumnRef<'_>| call.arguments.zip(c.tokens).is_none_or(|(a, t)| a.holds(t));
            let is_own = |c: &ColumnRef<'_>| match c.binding {
                Binding::Instance(i) => !is_outer(&i),
                Binding::Item(_) => true,
                Binding::Unknown => false,
            };
            let columns: Vec<_> = expression.columns.iter().filter(inside).collect();
            if !columns.is_empty() && !columns.into_iter().any(is_own) {
                return true;
            }
        }
        false
    }

    fn finish_expression(&self, expression: &mut AnalyzedExpr<'_>) -> Uses {
        let mut uses = Uses {
            instances: std::mem::take(&mut expression.instances),
            has_unresolved: expression.has_unresolved,
        };
        for &q in &expression.queries {
            uses.add(&Uses::of_query(&self.queries[q]));
        }
        expression.instances.clone_from(&uses.instances);
        expression.has_unresolved = uses.has_unresolved;
        uses
    }
}

/// A set of referenced instances, sorted and without duplicates.
#[derive(Default)]
struct Uses {
    instances: Vec<TableInstanceId>,
    has_unresolved: bool,
}

impl Uses {
    fn of_query(q: &Query<'_>) -> Self {
        Self {
            instances: q.outer.clone(),
            has_unresolved: q.has_unresolved,
        }
    }

    fn add(&mut self, other: &Self) {
        self.instances.extend(&other.instances);
        self.instances.sort_unstable();
        self.instances.dedup();
        self.has_unresolved |= other.has_unresolved;
    }
}

/// A callback that receives an expression's clause, its visible tables (`None` for all of the block's) and
/// the expression.
type Each<'f, 'a> = dyn FnMut(Clause, Option<&[TableInstanceId]>, &mut AnalyzedExpr<'a>) + 'f;

/// Calls `visit` for every expression of a block.
fn expressions_mut<'a>(block: &mut Block<'a>, visit: &mut Each<'_, 'a>) {
    for item in &mut block.items {
        if let ItemKind::Value(expression) = &mut item.kind {
            visit(Clause::Other, None, expression);
        }
    }
    for item in &mut block.from {
        on_mut(item, visit);
    }
    let others = block.assignments.iter_mut().map(|a| &mut a.value);
    let others = others
        .chain(&mut block.conditions)
        .chain(&mut block.windows);
    let others = others.chain(block.order_by.iter_mut().map(|o| &mut o.value));
    others.for_each(|p| visit(Clause::Other, None, p));
    block
        .group_by
        .iter_mut()
        .for_each(|p| visit(Clause::Group, None, p));
    block
        .having
        .iter_mut()
        .for_each(|p| visit(Clause::Having, None, p));
}

fn on_mut<'a>(item: &mut FromItem<'a>, visit: &mut Each<'_, 'a>) {
    if let FromItem::Join(join) = item {
        on_mut(&mut join.left, visit);
        on_mut(&mut join.right, visit);
        let visible = &join.visible;
        join.on
            .iter_mut()
            .for_each(|p| visit(Clause::Other, Some(visible), p));
    }
}

fn rows_mut<'a>(body: &mut Body<'a>, visit: &mut dyn FnMut(&mut AnalyzedExpr<'a>)) {
    match body {
        Body::Rows(expressions) => expressions.iter_mut().for_each(visit),
        Body::Set { left, right, .. } => {
            rows_mut(left, visit);
            rows_mut(right, visit);
        }
        Body::Block(_) | Body::Query(_) | Body::Unknown => {}
    }
}
