//! Sharding key equalities that joins and conditions establish between tables.

use super::LocalityChecker;
use super::distribution::Distribution;
use crate::analyze::block::{AnalyzedExpr, Binding, Block, ColumnRef, FromItem, Join, JoinKind};
use crate::analyze::expr_children::is_name;
use crate::analyze::instance::TableInstanceId;
use crate::analyze::key_constraints::KeyColumnRef;
use sqlparser::ast::{BinaryOperator, Expr};

/// A directed equality: a constraint on the first column also holds for the second, in every relevant row.
pub(super) type Edge = (KeyColumnRef, KeyColumnRef);

impl<'a> LocalityChecker<'_, 'a> {
    /// Extends `reached` with the instances of `own` whose rows are colocated with it.
    pub(super) fn reached(
        &self,
        mut reached: Vec<TableInstanceId>,
        own: &[TableInstanceId],
        edges: &[Edge],
    ) -> Vec<TableInstanceId> {
        loop {
            let mut rest = own.iter().filter(|i| !reached.contains(i));
            match rest.find(|i| self.is_joined_on_key(**i, &reached, edges)) {
                Some(i) => reached.push(*i),
                None => return reached,
            }
        }
    }

    /// True if each key column of table `i` equals the same key column of a reached table.
    fn is_joined_on_key(
        &self,
        i: TableInstanceId,
        reached: &[TableInstanceId],
        edges: &[Edge],
    ) -> bool {
        let Some(Distribution::Sharded(own)) = self.instance(i) else {
            return false;
        };
        let is_colocated = |from: TableInstanceId| {
            let from = self.instance(from);
            matches!(from, Some(Distribution::Sharded(a)) if a.group == own.group)
        };
        let equals = |part: usize| {
            let mut edges = edges.iter().filter(|(_, to)| *to == (i, part));
            edges
                .any(|((from, at), _)| *at == part && reached.contains(from) && is_colocated(*from))
        };
        (0..own.key.len()).all(equals)
    }

    /// The key equalities established by a block's WHERE and joins.
    pub(super) fn edges(&self, block: &Block<'a>) -> Vec<Edge> {
        let known = self.a.constraints.edges.iter();
        let is_own = |e: &&Edge| block.instances.contains(&e.1.0);
        let mut out: Vec<_> = known.filter(is_own).copied().collect();
        for expression in &block.conditions {
            self.add_equality(expression, &block.instances, &mut out);
        }
        for item in &block.from {
            self.add_joins(item, &mut out);
        }
        out
    }

    fn add_joins(&self, item: &FromItem<'a>, out: &mut Vec<Edge>) {
        let FromItem::Join(join) = item else {
            return;
        };
        self.add_joins(&join.left, out);
        self.add_joins(&join.right, out);
        let filtered_tables = join.filtered_tables();
        for expression in &join.on {
            self.add_equality(expression, &filtered_tables, out);
        }
        let (left, right) = (join.left.instances(), join.right.instances());
        for column in &join.using {
            let of = |side: &[TableInstanceId]| {
                let mut all = side.iter().copied();
                all.find_map(|i| Some((i, self.part(i, &column.value)?)))
            };
            if let (Some(a), Some(b)) = (of(&left), of(&right)) {
                self.add_edges(a, b, &filtered_tables, out);
            }
        }
    }

    /// Adds the edges of `a = b` between two key columns. The condition constrains only the tables in `into`.
    fn add_equality(
        &self,
        expression: &AnalyzedExpr<'a>,
        into: &[TableInstanceId],
        out: &mut Vec<Edge>,
    ) {
        let Expr::BinaryOp {
            left,
            op: BinaryOperator::Eq,
            right,
        } = expression.expr
        else {
            return;
        };
        let [a, b] = &expression.columns[..] else {
            return;
        };
        if is_name(left)
            && is_name(right)
            && let (Some(a), Some(b)) = (self.key_column(a), self.key_column(b))
        {
            self.add_edges(a, b, into, out);
        }
    }

    fn add_edges(
        &self,
        a: KeyColumnRef,
        b: KeyColumnRef,
        into: &[TableInstanceId],
        out: &mut Vec<Edge>,
    ) {
        let kind = |(i, part): KeyColumnRef| match self.instance(i) {
            Some(Distribution::Sharded(sharded)) => sharded.key.get(part).copied(),
            _ => None,
        };
        if kind(a)
            .zip(kind(b))
            .is_some_and(|(a, b)| a.is_compatible(b))
        {
            let both = [(a, b), (b, a)].into_iter();
            out.extend(both.filter(|(_, to)| into.contains(&to.0)));
        }
    }

    fn part(&self, i: TableInstanceId, column: &str) -> Option<usize> {
        match self.instance(i)? {
            Distribution::Sharded(sharded) => sharded.part(column),
            Distribution::Replicated => None,
        }
    }

    pub(super) fn key_column(&self, column: &ColumnRef<'a>) -> Option<KeyColumnRef> {
        let Binding::Instance(i) = column.binding else {
            return None;
        };
        Some((i, self.part(i, &column.name.last()?.value)?))
    }
}

impl Join<'_> {
    /// The tables whose rows the join condition filters: all for an inner join, the nullable side for an
    /// outer join.
    pub(super) fn filtered_tables(&self) -> Vec<TableInstanceId> {
        let (left, right) = (self.left.instances(), self.right.instances());
        match self.kind {
            JoinKind::Inner | JoinKind::Straight => [left, right].concat(),
            JoinKind::Left => right,
            JoinKind::Right => left,
        }
    }
}
