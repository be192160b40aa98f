//! What joins and conditions say about keys: which tables have the key of which others.

use super::Reader;
use super::rows::Rows;
use crate::analyze::block::{Block, FromItem, Join, JoinKind, Meaning, NamedColumn, Piece};
use crate::analyze::expression::is_name;
use crate::analyze::facts::KeyColumnRef;
use crate::analyze::instance::TableInstanceId;
use sqlparser::ast::{BinaryOperator, Expr};

/// What holds of the first column holds of the second, in every row that matters.
pub(super) type Edge = (KeyColumnRef, KeyColumnRef);

impl<'a> Reader<'_, 'a> {
    /// Those of `own` whose rows share the shard of what is `reached` already, with that.
    pub(super) fn reached(
        &self,
        mut reached: Vec<TableInstanceId>,
        own: &[TableInstanceId],
        edges: &[Edge],
    ) -> Vec<TableInstanceId> {
        loop {
            let mut rest = own.iter().filter(|i| !reached.contains(i));
            match rest.find(|i| self.follows(**i, &reached, edges)) {
                Some(i) => reached.push(*i),
                None => return reached,
            }
        }
    }

    /// True if each column of a table's key equals that of something reached.
    fn follows(&self, i: TableInstanceId, reached: &[TableInstanceId], edges: &[Edge]) -> bool {
        let Some(Rows::Apart(own)) = self.instance(i) else {
            return false;
        };
        let is_placed_alike = |from: TableInstanceId| {
            let from = self.instance(from);
            matches!(from, Some(Rows::Apart(a)) if a.group == own.group)
        };
        let equals = |part: usize| {
            let mut edges = edges.iter().filter(|(_, to)| *to == (i, part));
            edges.any(|((from, at), _)| {
                *at == part && reached.contains(from) && is_placed_alike(*from)
            })
        };
        (0..own.key.len()).all(equals)
    }

    /// What the conditions of a block and of its joins say about its keys.
    pub(super) fn edges(&self, block: &Block<'a>) -> Vec<Edge> {
        let known = self.a.facts.edges.iter();
        let is_own = |e: &&Edge| block.instances.contains(&e.1.0);
        let mut out: Vec<_> = known.filter(is_own).copied().collect();
        for piece in &block.conditions {
            self.add_equality(piece, &block.instances, &mut out);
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
        let looked_up = join.looked_up();
        for piece in &join.on {
            self.add_equality(piece, &looked_up, out);
        }
        let (left, right) = (join.left.instances(), join.right.instances());
        for column in &join.using {
            let of = |side: &[TableInstanceId]| {
                let mut all = side.iter().copied();
                all.find_map(|i| Some((i, self.part(i, &column.value)?)))
            };
            if let (Some(a), Some(b)) = (of(&left), of(&right)) {
                self.add_edges(a, b, &looked_up, out);
            }
        }
    }

    /// `a = b` of two columns with keys. It says something of the rows of `into` alone.
    fn add_equality(&self, piece: &Piece<'a>, into: &[TableInstanceId], out: &mut Vec<Edge>) {
        let Expr::BinaryOp {
            left,
            op: BinaryOperator::Eq,
            right,
        } = piece.expr
        else {
            return;
        };
        let [a, b] = &piece.columns[..] else {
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
            Some(Rows::Apart(apart)) => apart.key.get(part).copied(),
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
            Rows::Apart(apart) => apart.part(column),
            Rows::Same => None,
        }
    }

    pub(super) fn key_column(&self, column: &NamedColumn<'a>) -> Option<KeyColumnRef> {
        let Meaning::Instance(i) = column.meaning else {
            return None;
        };
        Some((i, self.part(i, &column.name.last()?.value)?))
    }
}

impl Join<'_> {
    /// Tables whose rows its condition chooses: all, or those that it may leave empty.
    pub(super) fn looked_up(&self) -> Vec<TableInstanceId> {
        let (left, right) = (self.left.instances(), self.right.instances());
        match self.kind {
            JoinKind::Inner | JoinKind::Straight => [left, right].concat(),
            JoinKind::Left => right,
            JoinKind::Right => left,
        }
    }
}
