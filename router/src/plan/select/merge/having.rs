//! HAVING conditions that compare the counts and sums of merged groups with numbers.

use super::planner::MergePlanner;
use super::{ColumnAt, Combine, Comparator, Having, SortKey};
use crate::analyze::block::{AnalyzedExpr, Binding};
use crate::analyze::comparison::Comparison;
use crate::analyze::condition::source;
use crate::parse::value_source::ValueSource;
use sqlparser::ast::{BinaryOperator, Expr};
use std::cmp::Ordering::{Equal, Greater, Less};

/// A side of a comparison.
#[derive(Clone, Copy)]
enum Side {
    Left,
    Right,
}

impl<'s, 'a> MergePlanner<'s, 'a> {
    /// The HAVING conditions; `None` if one has an unsupported form.
    pub(super) fn having(&mut self, columns: &[Combine]) -> Option<Vec<Having<ValueSource>>> {
        let block = self.block;
        let all = block.having.iter().map(|expression| {
            let Expr::BinaryOp { left, op, right } = expression.expr else {
                return None;
            };
            let (aggregate, value, operator) =
                match (source(self.a.tokens, left), source(self.a.tokens, right)) {
                    (None, Some(value)) => (left, value, comparator(op, Side::Left)?),
                    (Some(value), None) => (right, value, comparator(op, Side::Right)?),
                    _ => return None,
                };
            Some(Having {
                at: self.number(expression, aggregate, columns)?,
                operator,
                value,
            })
        });
        all.collect()
    }

    /// The column that holds the numeric aggregate `expr` of a merged group.
    fn number(
        &mut self,
        expression: &'s AnalyzedExpr<'a>,
        expr: &Expr,
        columns: &[Combine],
    ) -> Option<ColumnAt> {
        if let (Expr::Identifier(_), [only]) = (expr, expression.columns.as_slice())
            && let Binding::Item(n) = only.binding
        {
            let combine = columns.get(n)?;
            let exact = combine.is_number() && !matches!(combine, Combine::Average { .. });
            return exact.then_some(ColumnAt::Visible(n));
        }
        Some(self.added_number(expression, expr)?.at)
    }

    /// Adds a hidden column for a count, sum or variance that is not in the select list.
    pub(super) fn added_number(
        &mut self,
        expression: &'s AnalyzedExpr<'a>,
        expr: &Expr,
    ) -> Option<SortKey> {
        let (call, argument) = self.aggregate(expression, expr)?;
        let name = call.name.trim_matches('`').to_ascii_uppercase();
        let quiet = argument.is_none_or(|e| self.is_quiet(expression, e));
        let certain = expression.queries.is_empty()
            && !expression.has_unresolved
            && !expression.reads_variables;
        let place = call.tokens.filter(|_| quiet && certain)?;
        let sums = matches!(name.as_str(), "COUNT" | "SUM");
        if self.has_params(place) {
            return None;
        }
        let folded = self.folded(expression, expr, None);
        let combine = folded.or(sums.then_some(Combine::Sum))?;
        let key = self.add_sort_value(Comparison::Value, place);
        if !self.added.iter().any(|(known, _)| *known == key.at) {
            self.added.push((key.at, combine));
        }
        Some(key)
    }
}

fn comparator(op: &BinaryOperator, aggregate: Side) -> Option<Comparator> {
    use BinaryOperator::{Eq, Gt, GtEq, Lt, LtEq, NotEq};
    Some(match (op, aggregate) {
        (Eq, _) => &[Equal],
        (NotEq, _) => &[Less, Greater],
        (Lt, Side::Left) | (Gt, Side::Right) => &[Less],
        (LtEq, Side::Left) | (GtEq, Side::Right) => &[Less, Equal],
        (Gt, Side::Left) | (Lt, Side::Right) => &[Greater],
        (GtEq, Side::Left) | (LtEq, Side::Right) => &[Greater, Equal],
        _ => return None,
    })
}
