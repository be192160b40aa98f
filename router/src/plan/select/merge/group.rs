//! Merges queries with GROUP BY, aggregates or DISTINCT: each shard groups its own rows and sends the groups
//! sorted, so that equal groups are adjacent in the merged stream.

use super::planner::{MergePlanner, is_same_column};
use super::{ColumnAt, Combine, GroupMerge, Hidden, Merge, SortKey, Tail};
use crate::analyze::block::{AnalyzedExpr, Binding, ColumnRef, ItemKind, OrderItem};
use crate::analyze::calls::Call;
use crate::analyze::comparison::Comparison;
use catalog::SameName;
use sql::TokenRange;
use sqlparser::ast::{Expr, FunctionArg, FunctionArgExpr, FunctionArguments};

/// True if all columns in `expression` are GROUP BY expressions.
fn is_by_groups(expression: &AnalyzedExpr<'_>, groups: &[Group<'_, '_>]) -> bool {
    let last = |c: &ColumnRef<'_>| c.name.last().map(|n| n.value.to_lowercase());
    expression.columns.iter().all(|c| {
        let plain = groups.iter().filter_map(|g| g.expression.plain_column());
        plain
            .into_iter()
            .any(|p| p.binding == c.binding && last(p) == last(c))
    })
}

/// A grouping expression.
pub(super) struct Group<'p, 'a> {
    pub expression: &'p AnalyzedExpr<'a>,
    pub key: SortKey,
    pub tokens: TokenRange,
}

impl<'s, 'a> MergePlanner<'s, 'a> {
    /// Plans the merge of a grouped query.
    pub(super) fn grouped(mut self, last_item: u32) -> Option<Merge> {
        if self.has_windows() {
            return None;
        }
        let groups = self.groups()?;
        let distinct = self.distinct()?;
        let mut columns = Vec::new();
        for n in 0..self.block.items.len() {
            let combine = self.combine(n, self.block.value(n)?, &groups)?;
            // `items` is empty if the select list has a `*`.
            if let Some(item) = self.items.get_mut(n).filter(|_| combine.is_number()) {
                *item = Some(SortKey::new(ColumnAt::Visible(n), Comparison::Value));
            }
            columns.push(combine);
        }
        let (order, output_order) = self.orders(&groups)?;
        let having = self.having(&columns)?;
        let needs_resort = !output_order.is_empty();
        let mut keys = Vec::new();
        let mut sort = Vec::new();
        for &(g, descending) in &order {
            keys.push(groups[g].key.clone().descending(descending));
            sort.push((groups[g].tokens, descending));
        }
        if (distinct.is_some() || !self.row_orders.is_empty()) && self.has_float_groups(&groups) {
            return None;
        }
        let mut group_also = None;
        if let Some(distinct) = &distinct {
            keys.push(distinct.key.clone());
            sort.push((distinct.tokens, false));
            group_also = Some((self.end_of_groups()?, distinct.tokens));
        }
        let fold = match self.row_orders.pop() {
            // Rows can arrive in only one order.
            Some(rows) if distinct.is_some() || self.row_orders.iter().any(|o| *o != rows) => {
                return None;
            }
            Some(_) if self.depends_on_plan(&columns) => return None,
            Some(rows) => Some(Box::new(self.fold(&rows, &groups, &order, &mut keys)?)),
            None => None,
        };
        let whole = groups.is_empty() || !having.is_empty() || keys.len() > groups.len();
        let limit = self.limit(!needs_resort && !whole)?;
        let tail = self.tail(sort, needs_resort && fold.is_none(), group_also)?;
        Some(Merge {
            last_item,
            hidden: self.hidden,
            keys,
            tail,
            limit,
            having,
            output_order,
            groups: Some(GroupMerge {
                keys: groups.len(),
                columns,
                added: self.added,
            }),
            fold,
            equal: self.equal,
            ..Merge::default()
        })
    }

    /// True if groups may differ in digits that are not displayed, which matters when rows are sorted.
    fn has_float_groups(&self, groups: &[Group<'s, 'a>]) -> bool {
        let mut expressions = groups.iter().map(|g| g.expression);
        expressions.any(|p| self.computes_floats(p, p.expr))
    }

    /// The shards' clauses after GROUP BY. With `sorts_also`, the client's ORDER BY is appended to `sort`.
    fn tail(
        &self,
        sort: Vec<(TokenRange, bool)>,
        sorts_also: bool,
        group_also: Option<(u32, TokenRange)>,
    ) -> Option<Tail> {
        let order_by = self.query.clauses.order_by;
        let tail = Tail {
            after_token: self.block.clauses?.end.checked_sub(1)?,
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

    /// The token after which extra GROUP BY expressions can be inserted.
    pub(super) fn end_of_groups(&self) -> Option<u32> {
        let clauses = self.block.clauses?;
        match clauses.group_by {
            Some(group) => group.content.end.checked_sub(1),
            None if clauses.having.is_some() => None,
            None => clauses.end.checked_sub(1),
        }
    }

    /// The grouping expressions: those of GROUP BY, or all select items for DISTINCT.
    pub(super) fn groups(&mut self) -> Option<Vec<Group<'s, 'a>>> {
        let aggregates = self.calls().any(Call::is_aggregate);
        let block = self.block;
        let mut expressions = Vec::new();
        if !block.is_distinct() {
            for expression in &block.group_by {
                expressions.push(self.resolve_alias(expression)?);
            }
        } else if aggregates || !block.group_by.is_empty() {
            return None;
        } else {
            for n in 0..block.items.len() {
                expressions.push(self.block.value(n)?);
            }
        }
        let mut out = Vec::new();
        for expression in expressions {
            // Sort-based grouping returns a BIT column as a number.
            if expression.columns.is_empty()
                || self.is_hidden_by_alias(expression)
                || self.is_bit_column(expression, expression.expr)
                || self.is_long(expression)
            {
                return None;
            }
            let tokens = self.copied(expression)?;
            let key = self.key(expression)?;
            out.push(Group {
                expression,
                key,
                tokens,
            });
        }
        Some(out)
    }

    /// True if a column name in `expression` would resolve to a select alias in ORDER BY.
    pub(super) fn is_hidden_by_alias(&self, expression: &AnalyzedExpr<'_>) -> bool {
        let mut names = expression
            .columns
            .iter()
            .filter_map(|c| match c.name.as_slice() {
                [name] => Some(&name.value),
                _ => None,
            });
        names.any(|name| {
            self.block.items.iter().any(|item| {
                let called = item.alias.is_some_and(|a| a.value.is_name(name));
                let is_it =
                    matches!(&item.kind, ItemKind::Value(own) if is_same_column(own, expression));
                called && !is_it
            })
        })
    }

    /// The input order, as indexes into `groups`, and the sort keys of the output order if that differs.
    #[allow(clippy::type_complexity)]
    fn orders(&mut self, groups: &[Group<'s, 'a>]) -> Option<(Vec<(usize, bool)>, Vec<SortKey>)> {
        let mut order: Vec<(usize, bool)> = Vec::new();
        let mut output_order = Vec::new();
        let mut is_by_groups = true;
        // A single row needs no sorting, but the columns must exist.
        let is_there = |o: &OrderItem<'_>| {
            let column = o.value.plain_column();
            column.is_some_and(|c| c.binding != Binding::Unknown)
        };
        if groups.is_empty() && !self.query.order_by.iter().all(is_there) {
            return None;
        }
        let items = if groups.is_empty() {
            &[][..]
        } else {
            &self.query.order_by
        };
        for item in items {
            let resolved = self.resolve_alias(&item.value);
            let is = |g: &Group<'s, 'a>| {
                resolved.is_some_and(|m| {
                    std::ptr::eq(m, g.expression)
                        || is_same_column(m, g.expression)
                        || self.is_written_alike(m, g.expression)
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
            output_order.push(key.descending(item.is_descending));
        }
        if is_by_groups {
            output_order.clear();
        } else {
            order.clear();
        }
        for g in 0..groups.len() {
            if !order.iter().any(|(known, _)| *known == g) {
                order.push((g, false));
            }
        }
        Some((order, output_order))
    }

    /// The sort key of an aggregate in ORDER BY: a select item with the same aggregate, or a hidden column.
    fn aggregate_key(&mut self, expression: &'s AnalyzedExpr<'a>) -> Option<SortKey> {
        let n = match expression.item {
            Some(n) => n,
            None if expression.plain_column().is_some() => return None,
            None => {
                let found = (0..self.items.len()).find(|n| {
                    let item = self.block.value(*n);
                    item.is_some_and(|item| self.is_same_aggregate(item, expression))
                });
                match found {
                    Some(n) => n,
                    None => return self.added_number(expression, expression.expr),
                }
            }
        };
        self.items.get(n)?.clone()
    }

    fn is_same_aggregate<'p>(
        &self,
        left: &'p AnalyzedExpr<'_>,
        right: &'p AnalyzedExpr<'_>,
    ) -> bool {
        let aggregate = |p: &'p AnalyzedExpr<'_>| self.aggregate(p, p.expr);
        let (Some((x, f)), Some((y, g))) = (aggregate(left), aggregate(right)) else {
            return false;
        };
        let columns = |p: &AnalyzedExpr<'_>| -> Vec<_> {
            let one = p.columns.iter();
            one.map(|c| (c.binding, c.name.last().map(|n| n.value.to_lowercase())))
                .collect()
        };
        // Only `COUNT(*)` or a plain column argument, as in `SUM(x)`.
        let simple = |p: &AnalyzedExpr<'_>, e: Option<&Expr>| {
            p.calls.len() == 1
                && e.is_none_or(|e| matches!(e, Expr::Identifier(_) | Expr::CompoundIdentifier(_)))
        };
        x.name.is_name(&y.name)
            && simple(left, f)
            && simple(right, g)
            && columns(left) == columns(right)
    }

    /// The call and its argument (`None` for `*`), if `expr` is the only aggregate in `expression`.
    pub(super) fn aggregate<'p>(
        &self,
        expression: &AnalyzedExpr<'_>,
        mut expr: &'p Expr,
    ) -> Option<(&'s Call, Option<&'p Expr>)> {
        while let Expr::Nested(inner) = expr {
            expr = inner;
        }
        let found = self.aggregate_call(expression, expr);
        found.filter(|(call, _)| !call.is_distinct)
    }

    /// Like [`Self::aggregate`], with or without DISTINCT, and without enclosing parentheses.
    pub(super) fn aggregate_call<'p>(
        &self,
        expression: &AnalyzedExpr<'_>,
        expr: &'p Expr,
    ) -> Option<(&'s Call, Option<&'p Expr>)> {
        let Expr::Function(f) = expr else {
            return None;
        };
        let only = self.only_aggregate(expression)?;
        let FunctionArguments::List(list) = &f.args else {
            return None;
        };
        let plain = list.clauses.is_empty() && only.name == f.name.to_string();
        match list.args.as_slice() {
            _ if !plain => None,
            [FunctionArg::Unnamed(FunctionArgExpr::Expr(e))] => Some((only, Some(e))),
            [FunctionArg::Unnamed(FunctionArgExpr::Wildcard)] => Some((only, None)),
            _ => None,
        }
    }

    /// How select item `item` is combined across the rows of a group.
    fn combine(
        &mut self,
        item: usize,
        expression: &'s AnalyzedExpr<'a>,
        groups: &[Group<'s, 'a>],
    ) -> Option<Combine> {
        let properties = self.a.properties(expression);
        if !expression.queries.is_empty() || expression.has_unresolved || properties.reads_variables
        {
            return None;
        }
        if !properties.has_aggregate {
            let is_group = groups.iter().any(|g| {
                std::ptr::eq(g.expression, expression)
                    || self.is_written_alike(g.expression, expression)
            });
            let by_groups = is_by_groups(expression, groups);
            let follows = properties.is_row_local() && !properties.effects.clock && by_groups;
            return (is_group || follows).then_some(Combine::First);
        }
        let folded = self.folded(expression, expression.expr, Some(item));
        if let Some(combine) = folded.or_else(|| self.combine_distinct(expression)) {
            return Some(combine);
        }
        let (call, argument) = self.aggregate(expression, expression.expr)?;
        let name = call.name.trim_matches('`').to_ascii_uppercase();
        let arguments = call.arguments;
        if matches!(name.as_str(), "SUM" | "AVG") && self.hides_digits(expression, arguments?) {
            return None;
        }
        Some(match (name.as_str(), argument) {
            ("COUNT", _) | ("SUM", Some(_)) => Combine::Sum,
            ("BIT_AND", Some(_)) => Combine::BitAnd,
            ("BIT_OR", Some(_)) => Combine::BitOr,
            ("BIT_XOR", Some(_)) => Combine::BitXor,
            ("MIN" | "MAX", Some(e)) => {
                let by = self.compares(expression, e)?;
                let at = match &by {
                    // ENUM and SET compare as strings here.
                    Comparison::Number | Comparison::Formatted(_) => return None,
                    Comparison::Value | Comparison::Bytes => ColumnAt::Visible(item),
                    by => {
                        let quiet = self.is_quiet(expression, e);
                        let tokens = self.copied(expression).filter(|_| quiet)?;
                        self.add_sort_value(by.clone(), tokens).at
                    }
                };
                Combine::Extreme(SortKey::new(at, by).descending(name == "MAX"))
            }
            ("AVG", Some(e)) => {
                self.copied(expression)
                    .filter(|_| self.is_quiet(expression, e))?;
                self.average(call)?
            }
            _ => return None,
        })
    }

    /// Adds the hidden SUM and COUNT columns for an average.
    pub(super) fn average(&mut self, call: &Call) -> Option<Combine> {
        Some(Combine::Average {
            sum: self.add_column(Hidden::around("SUM({})", call.arguments?)),
            count: self.add_column(Hidden::around("COUNT({})", call.arguments?)),
            is_distinct: call.is_distinct,
        })
    }
}

impl Combine {
    /// True if the result is numeric, whatever the input type.
    pub(super) fn is_number(&self) -> bool {
        match self {
            Combine::First | Combine::Extreme(_) | Combine::Concat(_) => false,
            Combine::Sum | Combine::SumDistinct | Combine::Average { .. } => true,
            Combine::BitAnd | Combine::BitOr | Combine::BitXor | Combine::Double(_) => true,
        }
    }
}
