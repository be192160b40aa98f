//! Queries with groups, aggregates or DISTINCT: each shard groups its own rows and sends the groups sorted,
//! so that equal ones meet.

use super::find::{Finder, same};
use super::{ColumnAt, Combine, GroupMerge, Hidden, Key, Merge, Tail};
use crate::analyze::block::{ItemKind, Meaning, NamedColumn, OrderItem, Piece};
use crate::analyze::calls::Call;
use crate::analyze::comparison::Comparison;
use catalog::SameName;
use sql::TokenRange;
use sqlparser::ast::{Expr, FunctionArg, FunctionArgExpr, FunctionArguments};

/// True if all columns of a piece are expressions of GROUP BY.
fn is_by_groups(piece: &Piece<'_>, groups: &[Group<'_, '_>]) -> bool {
    let last = |c: &NamedColumn<'_>| c.name.last().map(|n| n.value.to_lowercase());
    piece.columns.iter().all(|c| {
        let plain = groups.iter().filter_map(|g| g.piece.plain_column());
        plain
            .into_iter()
            .any(|p| p.meaning == c.meaning && last(p) == last(c))
    })
}

/// An expression that makes groups.
pub(super) struct Group<'p, 'a> {
    pub piece: &'p Piece<'a>,
    pub key: Key,
    pub tokens: TokenRange,
}

impl<'s, 'a> Finder<'s, 'a> {
    /// How to merge groups.
    pub(super) fn grouped(mut self, last_item: u32) -> Option<Merge> {
        if self.has_windows() {
            return None;
        }
        let groups = self.groups()?;
        let distinct = self.distinct()?;
        let mut columns = Vec::new();
        for n in 0..self.block.items.len() {
            let combine = self.combine(n, self.item(n)?, &groups)?;
            // There are none where a star stands among them.
            if let Some(item) = self.items.get_mut(n).filter(|_| combine.is_number()) {
                *item = Some(Key::Item(n, Comparison::Value));
            }
            columns.push(combine);
        }
        let (order, leave) = self.orders(&groups)?;
        let having = self.having(&columns)?;
        let is_sorted_again = !leave.is_empty();
        let (mut keys, mut sort) = (Vec::new(), Vec::new());
        for &(g, descending) in &order {
            keys.push((groups[g].key.clone(), descending));
            sort.push((groups[g].tokens, descending));
        }
        if (distinct.is_some() || !self.row_orders.is_empty()) && self.has_float_groups(&groups) {
            return None;
        }
        let mut group_also = None;
        if let Some(distinct) = &distinct {
            keys.push((distinct.key.clone(), false));
            sort.push((distinct.tokens, false));
            group_also = Some((self.end_of_groups()?, distinct.tokens));
        }
        let fold = match self.row_orders.pop() {
            // Rows come in one order alone.
            Some(rows) if distinct.is_some() || self.row_orders.iter().any(|o| *o != rows) => {
                return None;
            }
            Some(_) if self.depends_on_plan(&columns) => return None,
            Some(rows) => Some(Box::new(self.fold(&rows, (&groups, &order), &mut keys)?)),
            None => None,
        };
        let whole = groups.is_empty() || !having.is_empty() || keys.len() > groups.len();
        let limit = self.limit(!is_sorted_again && !whole)?;
        let tail = self.tail(sort, is_sorted_again && fold.is_none(), group_also)?;
        Some(Merge {
            last_item,
            hidden: self.hidden,
            items: self.items,
            keys,
            tail,
            limit,
            other_parts: Vec::new(),
            looks_first: false,
            locked: None,
            groups: Some(GroupMerge {
                keys: groups.len(),
                columns,
                added: self.added,
                having,
                is_sorted_again,
                leave,
            }),
            fold,
            equal: self.equal,
        })
    }

    /// True if groups may differ in more digits than their values show, which matters where rows are sorted.
    fn has_float_groups(&self, groups: &[Group<'s, 'a>]) -> bool {
        let mut pieces = groups.iter().map(|g| g.piece);
        pieces.any(|p| self.computes_floats(p, p.expr))
    }

    /// What shards get behind their groups; with `sorts_also`, the client's ORDER BY stays behind `sort`.
    fn tail(
        &self,
        sort: Vec<(TokenRange, bool)>,
        sorts_also: bool,
        group_also: Option<(u32, TokenRange)>,
    ) -> Option<Tail> {
        let order_by = self.query.clauses.order_by;
        let tail = Tail {
            behind: self.block.clauses?.end.checked_sub(1)?,
            order_by: order_by.map(|c| c.whole),
            sort,
            sort_also: order_by.filter(|_| sorts_also).map(|c| c.content),
            having: self.block.clauses?.having.map(|c| (c.whole, c.content)),
            limit: self.query.clauses.limit.map(|c| c.whole),
            group_also,
        };
        let is_lost = !self.query.order_by.is_empty() && tail.order_by.is_none()
            || !self.block.having.is_empty() && tail.having.is_none();
        let copied = [tail.sort_also, tail.having.map(|h| h.1)];
        let has_params = copied.into_iter().flatten().any(|c| self.has_params(c));
        (!is_lost && !has_params).then_some(tail)
    }

    /// The token behind which shards can group by more.
    pub(super) fn end_of_groups(&self) -> Option<u32> {
        let clauses = self.block.clauses?;
        match clauses.group_by {
            Some(group) => group.content.end.checked_sub(1),
            None if clauses.having.is_some() => None,
            None => clauses.end.checked_sub(1),
        }
    }

    /// The expressions that make groups: those of GROUP BY, or all that are selected for DISTINCT.
    pub(super) fn groups(&mut self) -> Option<Vec<Group<'s, 'a>>> {
        let aggregates = self.calls().any(Call::is_aggregate);
        let block = self.block;
        let mut pieces = Vec::new();
        match block.is_distinct() {
            true if aggregates || !block.group_by.is_empty() => return None,
            true => {
                for n in 0..block.items.len() {
                    pieces.push(self.item(n)?);
                }
            }
            false => {
                for piece in &block.group_by {
                    // GROUP BY 2 depends on its number.
                    let is_value = matches!(piece.expr, Expr::Value(_));
                    pieces.push(self.meant(piece).filter(|_| !is_value)?);
                }
            }
        }
        let mut out = Vec::new();
        for piece in pieces {
            // Sorted groups show a BIT column as a number.
            if piece.columns.is_empty()
                || self.is_hidden_by_alias(piece)
                || self.is_bit(piece)
                || self.is_long(piece)
            {
                return None;
            }
            let tokens = self.copied(piece)?;
            let key = self.key(piece)?;
            out.push(Group { piece, key, tokens });
        }
        Some(out)
    }

    /// True if a name in it means something else in ORDER BY: the item that is called so.
    pub(super) fn is_hidden_by_alias(&self, piece: &Piece<'_>) -> bool {
        let mut names = piece
            .columns
            .iter()
            .filter_map(|c| match c.name.as_slice() {
                [name] => Some(&name.value),
                _ => None,
            });
        names.any(|name| {
            self.block.items.iter().any(|item| {
                let called = item.alias.is_some_and(|a| a.value.is_name(name));
                let is_it = matches!(&item.kind, ItemKind::Value(own) if same(own, piece));
                called && !is_it
            })
        })
    }

    /// The order in which groups come, by their numbers, and the keys of another one in which they leave.
    #[allow(clippy::type_complexity)]
    fn orders(
        &mut self,
        groups: &[Group<'s, 'a>],
    ) -> Option<(Vec<(usize, bool)>, Vec<(Key, bool)>)> {
        let mut order: Vec<(usize, bool)> = Vec::new();
        let mut leave = Vec::new();
        let mut is_by_groups = true;
        // A single row has no order, but its names must be there.
        let is_there = |o: &OrderItem<'_>| {
            let column = o.value.plain_column();
            column.is_some_and(|c| c.meaning != Meaning::Unknown)
        };
        if groups.is_empty() && !self.query.order_by.iter().all(is_there) {
            return None;
        }
        let items = match groups.is_empty() {
            true => &[][..],
            false => &self.query.order_by,
        };
        for item in items {
            let meant = self.meant(&item.value);
            let is = |g: &Group<'s, 'a>| {
                meant.is_some_and(|m| {
                    std::ptr::eq(m, g.piece)
                        || same(m, g.piece)
                        || self.is_written_alike(m, g.piece)
                })
            };
            let key = match groups.iter().position(is) {
                Some(g) => {
                    if !order.iter().any(|(known, _)| *known == g) {
                        order.push((g, item.is_descending));
                    }
                    groups[g].key.clone()
                }
                None => {
                    is_by_groups = false;
                    self.aggregate_key(&item.value)
                        .or_else(|| self.order_key(item))?
                }
            };
            leave.push((key, item.is_descending));
        }
        if is_by_groups {
            leave.clear();
        } else {
            order.clear();
        }
        for g in 0..groups.len() {
            if !order.iter().any(|(known, _)| *known == g) {
                order.push((g, false));
            }
        }
        Some((order, leave))
    }

    /// What an aggregate in ORDER BY sorts by: an item that has it.
    fn aggregate_key(&mut self, piece: &'s Piece<'a>) -> Option<Key> {
        let n = match piece.plain_column().map(|c| c.meaning) {
            Some(Meaning::Item(n)) => n,
            Some(_) => return None,
            None => {
                let found = (0..self.items.len()).find(|n| {
                    let item = self.item(*n);
                    item.is_some_and(|item| self.is_same_aggregate(item, piece))
                });
                match found {
                    Some(n) => n,
                    None => return self.added_number(piece, piece.expr),
                }
            }
        };
        match self.items.get(n)? {
            Some(key @ Key::Item(..)) => Some(key.clone()),
            _ => None,
        }
    }

    fn is_same_aggregate<'p>(&self, a: &'p Piece<'_>, b: &'p Piece<'_>) -> bool {
        let aggregate = |p: &'p Piece<'_>| self.aggregate(p, p.expr);
        let (Some((x, f)), Some((y, g))) = (aggregate(a), aggregate(b)) else {
            return false;
        };
        let columns = |p: &Piece<'_>| -> Vec<_> {
            let one = p.columns.iter();
            one.map(|c| (c.meaning, c.name.last().map(|n| n.value.to_lowercase())))
                .collect()
        };
        // COUNT(*), SUM(x): nothing but a name in it.
        let simple = |p: &Piece<'_>, e: Option<&Expr>| {
            p.calls.len() == 1
                && e.is_none_or(|e| matches!(e, Expr::Identifier(_) | Expr::CompoundIdentifier(_)))
        };
        x.name.is_name(&y.name) && simple(a, f) && simple(b, g) && columns(a) == columns(b)
    }

    /// The aggregate that a part of a piece is, which has no other, and its argument; none is `*`.
    pub(super) fn aggregate<'p>(
        &self,
        piece: &Piece<'_>,
        mut e: &'p Expr,
    ) -> Option<(&'s Call, Option<&'p Expr>)> {
        while let Expr::Nested(inner) = e {
            e = inner;
        }
        let Expr::Function(f) = e else {
            return None;
        };
        let only = self.only_aggregate(piece)?;
        let FunctionArguments::List(list) = &f.args else {
            return None;
        };
        let plain = !only.is_distinct && list.clauses.is_empty() && only.name == f.name.to_string();
        match list.args.as_slice() {
            _ if !plain => None,
            [FunctionArg::Unnamed(FunctionArgExpr::Expr(e))] => Some((only, Some(e))),
            [FunctionArg::Unnamed(FunctionArgExpr::Wildcard)] => Some((only, None)),
            _ => None,
        }
    }

    /// What becomes of an item in the rows of one group.
    fn combine(
        &mut self,
        n: usize,
        piece: &'s Piece<'a>,
        groups: &[Group<'s, 'a>],
    ) -> Option<Combine> {
        let class = self.a.class(piece);
        if !piece.queries.is_empty() || piece.has_unresolved || class.reads_variables {
            return None;
        }
        if !class.has_aggregate {
            let is_group = groups
                .iter()
                .any(|g| std::ptr::eq(g.piece, piece) || self.is_written_alike(g.piece, piece));
            let by_groups = is_by_groups(piece, groups);
            let follows = class.is_of_one_row() && !class.effects.clock && by_groups;
            return (is_group || follows).then_some(Combine::First);
        }
        let folded = self.folded(piece, piece.expr, Some(n));
        if let Some(combine) = folded.or_else(|| self.combine_distinct(piece)) {
            return Some(combine);
        }
        let (call, argument) = self.aggregate(piece, piece.expr)?;
        let name = call.name.trim_matches('`').to_ascii_uppercase();
        let arguments = call.arguments;
        if matches!(name.as_str(), "SUM" | "AVG") && self.hides_digits(piece, arguments?) {
            return None;
        }
        Some(match (name.as_str(), argument) {
            ("COUNT", _) | ("SUM", Some(_)) => Combine::Sum,
            ("BIT_AND", Some(_)) => Combine::BitAnd,
            ("BIT_OR", Some(_)) => Combine::BitOr,
            ("BIT_XOR", Some(_)) => Combine::BitXor,
            ("MIN" | "MAX", Some(e)) => {
                let by = self.compares(piece, e)?;
                let at = match &by {
                    // ENUM and SET compare as text here.
                    Comparison::Number | Comparison::Formatted(_) => return None,
                    Comparison::Value | Comparison::Bytes => ColumnAt::Visible(n),
                    by => {
                        let quiet = self.is_quiet(piece, e);
                        let tokens = self.copied(piece).filter(|_| quiet)?;
                        let hidden = Hidden::Of(by.clone(), tokens);
                        match self.add(hidden, by.clone()) {
                            Key::Hidden(n, _) => ColumnAt::Hidden(n),
                            _ => return None,
                        }
                    }
                };
                match name.as_str() {
                    "MIN" => Combine::Min(at, by),
                    _ => Combine::Max(at, by),
                }
            }
            ("AVG", Some(e)) => {
                self.copied(piece).filter(|_| self.is_quiet(piece, e))?;
                self.average(call)?
            }
            _ => return None,
        })
    }

    /// Adds the columns that an average is made of.
    pub(super) fn average(&mut self, call: &Call) -> Option<Combine> {
        Some(Combine::Average {
            sum: self.add_column(Hidden::Call("SUM", call.arguments?)),
            count: self.add_column(Hidden::Call("COUNT", call.arguments?)),
            is_distinct: call.is_distinct,
        })
    }
}

impl Combine {
    /// True if its values are numbers, whatever they are made of.
    pub(super) fn is_number(&self) -> bool {
        match self {
            Combine::First | Combine::Min(..) | Combine::Max(..) | Combine::Concat(_) => false,
            Combine::Sum | Combine::SumOfDifferent | Combine::Average { .. } => true,
            Combine::BitAnd | Combine::BitOr | Combine::BitXor | Combine::Double(_) => true,
        }
    }
}
