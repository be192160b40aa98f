//! Determines how to compare values that a shard computes from several rows with one sharding key: window
//! functions, shard-local groups, subqueries and derived tables.

use super::planner::MergePlanner;
use super::sort_expressions::arguments;
use crate::analyze::block::{AnalyzedExpr, Binding, Body, ColumnRef};
use crate::analyze::calls::Call;
use crate::analyze::column_origin::Origin;
use crate::analyze::comparison::Comparison;
use crate::analyze::instance::TableInstance;
use sql::{Op, TokenKind, TokenRange};
use sqlparser::ast::{Expr, Function};

/// Aggregate and window functions that return numbers.
const NUMERIC_FUNCTIONS: [&str; 19] = [
    "COUNT",
    "SUM",
    "AVG",
    "STD",
    "STDDEV",
    "STDDEV_POP",
    "STDDEV_SAMP",
    "VARIANCE",
    "VAR_POP",
    "VAR_SAMP",
    "BIT_AND",
    "BIT_OR",
    "BIT_XOR",
    "ROW_NUMBER",
    "RANK",
    "DENSE_RANK",
    "NTILE",
    "PERCENT_RANK",
    "CUME_DIST",
];

/// Aggregate and window functions that return the value of one input row.
const ROW_VALUE_FUNCTIONS: [&str; 6] = ["MIN", "MAX", "LAG", "LEAD", "FIRST_VALUE", "LAST_VALUE"];

/// True for values that can be compared as received.
fn compares_directly(by: &Comparison) -> bool {
    matches!(by, Comparison::Value | Comparison::Bytes)
}

impl<'s, 'a> MergePlanner<'s, 'a> {
    /// How the values of a multi-row expression compare; `None` for other expressions, or if uncertain.
    pub(super) fn computed(
        &self,
        expression: &AnalyzedExpr<'a>,
        expr: &Expr,
    ) -> Option<Comparison> {
        self.a.shard_local?;
        match expr {
            Expr::Nested(e) => self.computed(expression, e),
            Expr::Function(f) if f.over.is_some() || self.has_whole_groups => {
                self.of_rows(expression, f)
            }
            Expr::Subquery(q) => {
                let all = expression.queries.iter().map(|id| &self.a.queries[*id]);
                let query = all.into_iter().find(|own| std::ptr::eq(own.ast, &**q))?;
                let Body::Block(b) = query.body else {
                    return None;
                };
                let block = &self.a.blocks[b];
                let only = block.value(0).filter(|_| block.items.len() == 1)?;
                self.of_inner(only).filter(compares_directly)
            }
            Expr::Identifier(_) | Expr::CompoundIdentifier(_) => {
                self.of_inner(self.inner(expression, expr)?)
            }
            _ => None,
        }
    }

    /// How the values of an inner query's expression compare; the outer query sees them unchanged.
    fn of_inner(&self, expression: &AnalyzedExpr<'a>) -> Option<Comparison> {
        let mut e = expression.expr;
        while let Expr::Nested(inner) = e {
            e = inner;
        }
        match e {
            Expr::Function(f)
                if expression
                    .calls
                    .iter()
                    .any(|c| self.a.calls[*c].combines_rows()) =>
            {
                self.of_rows(expression, f)
            }
            _ if !self.a.properties(expression).is_row_local()
                || !expression.queries.is_empty() =>
            {
                None
            }
            _ => self.compares(expression, e),
        }
    }

    /// True for a derived table's expression that is numeric or temporal.
    pub(in crate::plan::select) fn is_number(&self, inner: &AnalyzedExpr<'a>) -> bool {
        self.of_inner(inner) == Some(Comparison::Value)
    }

    fn of_rows(&self, expression: &AnalyzedExpr<'a>, function: &Function) -> Option<Comparison> {
        let name = function.name.to_string();
        let is = |list: &[&str]| list.iter().any(|n| name.eq_ignore_ascii_case(n));
        if is(&NUMERIC_FUNCTIONS) {
            return Some(Comparison::Value);
        }
        match arguments(function, &ROW_VALUE_FUNCTIONS)?[..] {
            [e] => self.compares(expression, e).filter(compares_directly),
            _ => None,
        }
    }

    /// The derived table's expression that `name` in `expression` refers to.
    pub(super) fn inner(
        &self,
        expression: &AnalyzedExpr<'a>,
        name: &Expr,
    ) -> Option<&'s AnalyzedExpr<'a>> {
        match self.origin(self.named(expression, name)?)? {
            Origin::Value(inner) => Some(inner),
            Origin::Column(_) => None,
        }
    }

    /// Resolves a column through derived tables to its origin.
    pub(in crate::plan::select) fn origin(&self, column: &ColumnRef<'a>) -> Option<Origin<'s, 'a>> {
        match column.binding {
            Binding::Instance(i) => self.a.origin(i, &column.name.last()?.value),
            _ => None,
        }
    }

    /// True if a derived table's column may have more digits than it displays, because the table or a view
    /// divides.
    pub(in crate::plan::select) fn is_divided(&self, column: &ColumnRef<'a>) -> bool {
        let Binding::Instance(i) = column.binding else {
            return false;
        };
        if self.a.instances[i].table().is_some() {
            return false;
        }
        // Without CTEs, only the derived table's own text computes its columns.
        let has_ctes = self.a.queries.iter().any(|q| !q.ctes.is_empty());
        let own = self.a.instances[i].tokens.filter(|_| !has_ctes);
        let is_own =
            |tokens: Option<TokenRange>| own.zip(tokens).is_none_or(|(own, t)| own.holds(t));
        let divides = |(t, at): (&sql::Token, u32)| {
            t.kind == TokenKind::Op(Op::Slash) && is_own(Some(TokenRange::new(at, at + 1)))
        };
        let quotient = |c: &Call| {
            let whole = ["COUNT", "SUM", "MIN", "MAX"];
            is_own(c.tokens)
                && c.combines_rows()
                && !whole.iter().any(|w| c.name.eq_ignore_ascii_case(w))
        };
        self.a.tokens.iter().zip(0..).any(divides)
            || self.a.calls.iter().any(quotient)
            || self
                .a
                .instances
                .iter()
                .any(TableInstance::is_view_with_division)
    }
}
