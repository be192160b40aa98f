//! The tables of a block with rows by keys: whether rows that stand beside each other have the same key,
//! and so the same shard.

use super::Reader;
use super::rows::{Apart, Rows};
use crate::analyze::block::{
    Block, BlockId, Body, FromItem, JoinKind, Meaning, NamedColumn, Piece, QueryId,
};
use crate::analyze::expression::is_name;
use crate::analyze::instance::TableInstanceId;
use sqlparser::ast::Expr;
use std::rc::Rc;

/// The tables of a block that have rows by keys; the rows beside each other have one key.
#[derive(Default)]
pub(super) struct Joined<'s> {
    tables: Vec<(TableInstanceId, Rc<Apart<'s>>)>,
    /// Those that an outer join may leave empty.
    optional: Vec<TableInstanceId>,
}

impl<'s> Joined<'s> {
    /// True if there are none: every shard has the same.
    pub(super) fn is_same(&self) -> bool {
        self.tables.is_empty()
    }

    pub(super) fn first(&self) -> Option<&Apart<'s>> {
        self.tables.first().map(|(_, apart)| &**apart)
    }

    /// Those that have a row in every row of the block.
    pub(super) fn certain(&self) -> impl Iterator<Item = &(TableInstanceId, Rc<Apart<'s>>)> {
        let all = self.tables.iter();
        all.filter(|(i, _)| !self.optional.contains(i))
    }
}

impl<'s, 'a> Reader<'s, 'a> {
    /// The tables of a block that stands for itself; `None` if shards cannot compute it so.
    pub(super) fn joined(&self, id: BlockId) -> Option<Joined<'s>> {
        let block = &self.a.blocks[id];
        if block.aggregates_around {
            return None;
        }
        let tables = self.tables(block)?;
        let all: Vec<_> = tables.iter().map(|(i, _)| *i).collect();
        let edges = self.edges(block);
        let is_whole =
            |start: &TableInstanceId| self.reached(vec![*start], &all, &edges).len() == all.len();
        if !all.is_empty() && !all.iter().any(is_whole) || keeps_copies(&block.from, &all) {
            return None;
        }
        let mut optional = Vec::new();
        block.from.iter().for_each(|f| f.optional(&mut optional));
        let joined = Joined { tables, optional };
        let fits = |piece: &&Piece<'a>| {
            let mut queries = piece.queries.iter();
            queries.all(|q| self.belongs(*q, &all) || self.is_key_in(block, piece, &joined))
        };
        let pieces = self.pieces(id);
        let all_fit = pieces.iter().all(fits) && self.has_windows_by_key(id, &pieces, &joined);
        all_fit.then_some(joined)
    }

    /// Every expression of a block, those behind it among them.
    pub(super) fn pieces(&self, id: BlockId) -> Vec<&'s Piece<'a>> {
        let block = &self.a.blocks[id];
        let mut out = block.pieces();
        let query = block.query.map(|q| &self.a.queries[q]);
        if let Some(query) = query.filter(|q| matches!(q.body, Body::Block(b) if b == id)) {
            out.extend(query.pieces());
        }
        out
    }

    fn tables(&self, block: &Block<'a>) -> Option<Vec<(TableInstanceId, Rc<Apart<'s>>)>> {
        let mut out = Vec::new();
        for &i in &block.instances {
            if let Rows::Apart(apart) = self.instance(i)? {
                out.push((i, apart));
            }
        }
        Some(out)
    }

    /// True if a subquery finds all rows that it may use for a row on the shard of that row: `around` are the
    /// tables by whose keys it is placed.
    fn belongs(&self, q: QueryId, around: &[TableInstanceId]) -> bool {
        let query = &self.a.queries[q];
        let mut tail = query.pieces().into_iter().flat_map(|p| &p.queries);
        let is_block = matches!(query.body, Body::Block(_));
        let tail_belongs = is_block || tail.all(|q| self.belongs(*q, around));
        tail_belongs && self.body_belongs(&query.body, around)
    }

    fn body_belongs(&self, body: &Body<'a>, around: &[TableInstanceId]) -> bool {
        match body {
            Body::Block(b) => self.block_belongs(*b, around),
            Body::Query(q) => self.belongs(*q, around),
            Body::Set { left, right, .. } => {
                self.body_belongs(left, around) && self.body_belongs(right, around)
            }
            Body::Rows(pieces) => pieces.iter().all(|p| p.queries.is_empty()),
            Body::Unknown => false,
        }
    }

    fn block_belongs(&self, id: BlockId, around: &[TableInstanceId]) -> bool {
        let block = &self.a.blocks[id];
        let Some(tables) = self.tables(block).filter(|_| !block.aggregates_around) else {
            return false;
        };
        let own: Vec<_> = tables.iter().map(|(i, _)| *i).collect();
        let reached = self.reached(around.to_vec(), &own, &self.edges(block));
        let pieces = self.pieces(id);
        let mut queries = pieces.iter().flat_map(|p| &p.queries);
        own.iter().all(|i| reached.contains(i)) && queries.all(|q| self.belongs(*q, &reached))
    }

    /// True for a condition `key IN (SELECT key ...)`: what equals the key of a row is on its shard.
    fn is_key_in(&self, block: &Block<'a>, piece: &Piece<'a>, joined: &Joined<'s>) -> bool {
        let Expr::InSubquery {
            expr,
            negated: false,
            ..
        } = piece.expr
        else {
            return false;
        };
        let is_condition = block.conditions.iter().any(|c| std::ptr::eq(c, piece));
        let ([column], [q]) = (&piece.columns[..], &piece.queries[..]) else {
            return false;
        };
        let Some(Rows::Apart(rows)) = self.query(*q).filter(|_| is_condition && is_name(expr))
        else {
            return false;
        };
        let Body::Block(b) = self.a.queries[*q].body else {
            return false;
        };
        let is_same = |own: &Apart<'_>| {
            let one = own.group == rows.group && own.key.len() == 1;
            one && own.key[0].is_compatible(rows.key[0])
        };
        let selects_key = self.a.blocks[b].items.len() == 1 && rows.columns.len() == 1;
        let is_key = self.part_of(column, joined) == Some(0);
        selects_key && is_key && joined.first().is_some_and(is_same)
    }

    /// Which column of the key of a block's rows a name is, in every row.
    pub(super) fn part_of(&self, column: &NamedColumn<'a>, joined: &Joined<'s>) -> Option<usize> {
        let (i, part) = self.key_column(column)?;
        let mut certain = joined.certain();
        certain.any(|(own, _)| *own == i).then_some(part)
    }

    /// True if the whole key is among columns.
    pub(super) fn has_key<'c>(
        &self,
        columns: impl Iterator<Item = &'c NamedColumn<'a>>,
        joined: &Joined<'s>,
    ) -> bool
    where
        'a: 'c,
    {
        let parts: Vec<_> = columns.filter_map(|c| self.part_of(c, joined)).collect();
        let width = joined.first().map_or(0, |apart| apart.key.len());
        width > 0 && (0..width).all(|part| parts.contains(&part))
    }

    /// The column that an expression of GROUP BY is, or the item that it names.
    pub(super) fn meant<'p>(
        &self,
        block: &'p Block<'a>,
        piece: &'p Piece<'a>,
    ) -> Option<&'p NamedColumn<'a>> {
        let column = piece.plain_column()?;
        match column.meaning {
            Meaning::Item(n) => block.value(n)?.plain_column(),
            _ => Some(column),
        }
    }
}

/// True if an outer join keeps rows that every shard has beside such as one shard has.
fn keeps_copies(from: &[FromItem<'_>], apart: &[TableInstanceId]) -> bool {
    let has = |item: &FromItem<'_>| item.instances().iter().any(|i| apart.contains(i));
    from.iter().any(|item| {
        let FromItem::Join(join) = item else {
            return false;
        };
        let (kept, looked_up) = match join.kind {
            JoinKind::Right => (&join.right, &join.left),
            _ => (&join.left, &join.right),
        };
        let is_outer = matches!(join.kind, JoinKind::Left | JoinKind::Right);
        is_outer && has(looked_up) && !has(kept)
            || keeps_copies(std::slice::from_ref(&join.left), apart)
            || keeps_copies(std::slice::from_ref(&join.right), apart)
    })
}

impl FromItem<'_> {
    /// Adds the tables that an outer join may leave empty.
    fn optional(&self, out: &mut Vec<TableInstanceId>) {
        if let FromItem::Join(join) = self {
            if matches!(join.kind, JoinKind::Left | JoinKind::Right) {
                out.extend(join.looked_up());
            }
            join.left.optional(out);
            join.right.optional(out);
        }
    }
}
