//! Aggregates that depend on row order: floating-point sums, variances and GROUP_CONCAT. The shards also
//! group by the primary key, so that each row is its own group, and the proxy folds the merged rows in the
//! order in which a single server reads them.

mod floating_point;
mod group_concat;

use super::group::Group;
use super::planner::{CHARS_MAX, MergePlanner, chars_of};
use super::{ColumnAt, Combine, Hidden, SortKey};
use crate::analyze::block::{AnalyzedExpr, FromItem};
use crate::analyze::calls::Call;
use crate::analyze::comparison::{Comparison, of_column};
use crate::analyze::condition::source;
use crate::analyze::expr_properties::ExprProperties;
use crate::parse::value_source::ValueSource;
use catalog::SameName;
use catalog::definition::TableDefinition;
use sql::ident::quote_name;
use sql::{TokenKind, TokenRange};
use sqlparser::ast::{Expr, Function};

pub use floating_point::{FoldedDouble, Statistic};
pub use group_concat::FoldedConcat;

/// The row order that a statement's aggregates require within a group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct RowOrder {
    /// The columns, each with true for DESC.
    columns: Vec<(String, bool)>,
    /// Only the distinct values of the column count, not the rows.
    is_distinct: bool,
}

/// The finer grouping that the shards perform for a fold.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Fold {
    /// The first token of the select list.
    pub(crate) first_item: u32,
    /// The token after which the extra GROUP BY expressions are inserted.
    pub(crate) groups_end: u32,
    /// The extra GROUP BY expressions.
    pub(crate) group_by: String,
    /// The ORDER BY items that follow those of the groups.
    pub order_by: String,
    /// The last token of the query, if it has no LIMIT.
    pub(crate) unlimited_end: Option<u32>,
    /// The column metadata of the client's statement may differ from that of the rewritten one.
    pub(crate) needs_metadata: bool,
    pub(crate) is_in_key_order: bool,
    pub(crate) keeps_group_order: bool,
    pub(crate) uses_group_table: bool,
}

/// An aggregate and the functions wrapped around it.
struct Wrapped<'e> {
    aggregate: &'e Function,
    /// Set inside ROUND, with the token of its precision argument, if any.
    round: Option<Option<u32>>,
    pub(crate) is_bare: bool,
}

impl<'s, 'a> MergePlanner<'s, 'a> {
    /// Plans the fold of `expr` if it is an order-dependent aggregate; `item` is its select list index.
    pub(super) fn folded(
        &mut self,
        expression: &AnalyzedExpr<'a>,
        expr: &Expr,
        item: Option<usize>,
    ) -> Option<Combine> {
        let properties = ExprProperties {
            has_aggregate: false,
            ..self.a.properties(expression)
        };
        // The arguments are evaluated more than once.
        let repeats = properties.is_row_local() && !properties.effects.waits;
        if !repeats || !expression.queries.is_empty() || expression.has_unresolved {
            return None;
        }
        let call = self.only_aggregate(expression)?;
        let wrapped = self.wrapped(call, expr)?;
        let (combine, order) = if call.name.eq_ignore_ascii_case("GROUP_CONCAT") {
            self.folded_concat(expression, call, &wrapped, item?)?
        } else {
            self.folded_double(expression, call, &wrapped)?
        };
        self.row_orders.push(order);
        Some(combine)
    }

    /// The aggregate in `expression`, if there is exactly one.
    pub(super) fn only_aggregate(&self, expression: &AnalyzedExpr<'_>) -> Option<&'s Call> {
        let calls = expression.calls.iter().map(|c| &self.a.calls[*c]);
        let mut aggregates = calls.filter(|c| c.is_aggregate());
        aggregates.next().filter(|_| aggregates.next().is_none())
    }

    /// Finds `call` inside ROUND, COALESCE and IFNULL with literal arguments. If an aggregate is NULL, it is
    /// also NULL for each of its rows, so the shards supply the replacement value.
    fn wrapped<'e>(&self, call: &Call, expr: &'e Expr) -> Option<Wrapped<'e>> {
        let f = match expr {
            Expr::Nested(e) => return self.wrapped(call, e),
            Expr::Function(f) => f,
            _ => return None,
        };
        if call.name == f.name.to_string() {
            return Some(Wrapped {
                aggregate: f,
                round: None,
                is_bare: true,
            });
        }
        let all = super::sort_expressions::arguments(f, &["COALESCE", "IFNULL", "ROUND"])?;
        let (first, rest) = all.split_first()?;
        let inner = self.wrapped(call, first)?;
        let literal = |e: &&Expr| match source(self.a.tokens, e)? {
            ValueSource::Literal { token, negated } => Some((token, negated)),
            _ => None,
        };
        let rest: Vec<_> = rest.iter().map(literal).collect::<Option<_>>()?;
        let is_round = f.name.to_string().eq_ignore_ascii_case("ROUND");
        let round = match (is_round, inner.round, &rest[..]) {
            (false, round, _) => round,
            (true, None, []) => Some(None),
            (true, None, [(token, false)]) if self.is_kind(*token, TokenKind::Int) => {
                Some(Some(*token))
            }
            _ => return None,
        };
        Some(Wrapped {
            round,
            is_bare: false,
            ..inner
        })
    }

    fn is_kind(&self, token: u32, kind: TokenKind) -> bool {
        let token = self.a.tokens.get(token as usize);
        token.is_some_and(|t| t.kind == kind)
    }

    /// Adds a hidden column with the value of a literal, as the servers interpret it.
    fn add_literal(&mut self, token: u32) -> ColumnAt {
        self.add_column(Hidden::around("{}", TokenRange::new(token, token + 1)))
    }

    /// The alias and definition of the table, if the query reads exactly one.
    fn only_table(&self) -> Option<(&'s str, &'s TableDefinition)> {
        let [FromItem::Instance(id)] = self.block.from[..] else {
            return None;
        };
        let instance = &self.a.instances[id];
        Some((&instance.alias, &instance.table()?.definition))
    }

    /// The row order by `columns`, then by the primary key.
    fn order_of_rows(&self, mut columns: Vec<(String, bool)>) -> Option<RowOrder> {
        let primary = self.only_table()?.1.whole_primary_key()?;
        // GROUP_CONCAT inserts a row before those that it ties with.
        let is_descending = !columns.is_empty();
        for name in &primary.columns {
            if !columns.iter().any(|(known, _)| known.is_name(name)) {
                columns.push((name.clone(), is_descending));
            }
        }
        Some(RowOrder {
            columns,
            is_distinct: false,
        })
    }

    /// True if a non-folded value would change in an internal temporary table, which a single server may use
    /// where the shards sort. There, MIN and MAX of ZEROFILL are zero-padded and computed floating-point
    /// values are rounded.
    pub(super) fn depends_on_plan(&self, columns: &[Combine]) -> bool {
        let is_filled =
            |p: &AnalyzedExpr<'_>| self.uses_column(p, |c| c.data_type.contains("zerofill"));
        let changes = |(n, combine): (usize, &Combine)| match (self.block.value(n), combine) {
            (Some(p), Combine::First) => self.computes_floats(p, p.expr),
            (Some(p), Combine::Extreme(_)) => {
                let argument = self.aggregate(p, p.expr).and_then(|(_, e)| e);
                is_filled(p) || argument.is_some_and(|e| self.computes_floats(p, e))
            }
            _ => false,
        };
        columns.iter().enumerate().any(changes)
    }

    /// True if a primary key scan reads the groups consecutively, or if there is no grouping.
    fn is_grouped_by_key(&self, groups: &[Group<'s, 'a>]) -> Option<bool> {
        let key = self.order_of_rows(Vec::new())?.columns;
        let is_column = |(g, (name, _)): (&Group<'s, 'a>, &(String, bool))| {
            let column = self.column(g.expression, g.expression.expr);
            column.is_some_and(|c| c.name.is_name(name))
        };
        Some(groups.iter().zip(&key).all(is_column))
    }

    /// Plans the fold: appends to `keys` the row order within `groups`, which arrive in `order`.
    pub(super) fn fold(
        &mut self,
        rows: &RowOrder,
        groups: &[Group<'s, 'a>],
        order: &[(usize, bool)],
        keys: &mut Vec<SortKey>,
    ) -> Option<Fold> {
        let (alias, definition) = self.only_table()?;
        let mut group_by = Vec::new();
        let mut order_by = Vec::new();
        for (column, is_descending) in &rows.columns {
            let is_short = chars_of(definition.column(column)?) <= CHARS_MAX;
            let by = of_column(definition, column).filter(|_| is_short)?;
            // The client's text may use a different character set.
            let name = format!("{}.{}", quote_name(alias), quote_name(column));
            let name = Some(name).filter(|n| n.is_ascii())?;
            group_by.push(name.clone());
            order_by.push(format!(
                "{name}{}",
                if *is_descending { " DESC" } else { "" }
            ));
            if rows.is_distinct && matches!(by, Comparison::Text(_)) {
                // The proxy must see whether strings that compare equal have different bytes.
                group_by.push(format!("CAST({name} AS BINARY)"));
            }
            let hidden = Hidden::column(by.selected(&name).unwrap_or(name));
            keys.push(self.add(hidden, by).descending(*is_descending));
        }
        let is_concat = |c: &Call| c.name.eq_ignore_ascii_case("GROUP_CONCAT");
        // For GROUP_CONCAT a single server sorts, just as the shards do here.
        let sorts_once = self.calls().any(is_concat) && self.query.order_by.is_empty();
        let end = self.query.tokens?.end.checked_sub(1)?;
        Some(Fold {
            first_item: self.block.clauses?.items?.content.start,
            groups_end: self.end_of_groups()?,
            group_by: group_by.join(", "),
            order_by: order_by.join(", "),
            unlimited_end: self.query.limit.is_none().then_some(end),
            needs_metadata: !groups.is_empty() && !sorts_once,
            is_in_key_order: self.order_of_rows(Vec::new()).as_ref() == Some(rows),
            keeps_group_order: order.iter().map(|(g, _)| *g).eq(0..groups.len()),
            uses_group_table: !self.calls().any(is_concat)
                && self.is_grouped_by_key(groups) == Some(false),
        })
    }
}
