//! HAVING conditions that compare the counts and sums of merged groups with numbers.

use super::planner::MergePlanner;
use super::{ColumnAt, Combine, Comparator, Having, Hidden, Key};
use crate::analyze::block::{AnalyzedExpr, Binding};
use crate::analyze::comparison::Comparison;
use crate::analyze::condition::source;
use sqlparser::ast::{BinaryOperator, Expr};

impl<'s, 'a> MergePlanner<'s, 'a> {
    /// The HAVING conditions; `None` if one has an unsupported form.
    pub(super) fn having(&mut self, columns: &[Combine]) -> Option<Vec<Having>> {
        let block = self.block;
        let all = block.having.iter().map(|expression| {
            let Expr::BinaryOp { left, op, right } = expression.expr else {
                return None;
            };
            let operator = comparator(op)?;
            match (source(self.a.tokens, left), source(self.a.tokens, right)) {
                (None, Some(value)) => Some(Having {
                    at: self.number(expression, left, columns)?,
                    operator,
                    value,
                }),
                (Some(value), None) => Some(Having {
                    at: self.number(expression, right, columns)?,
                    operator: operator.flipped(),
                    value,
                }),
                _ => None,
            }
        });
        all.collect()
    }

    /// The column that holds the numeric aggregate `e` of a merged group.
    fn number(
        &mut self,
        expression: &'s AnalyzedExpr<'a>,
        e: &Expr,
        columns: &[Combine],
    ) -> Option<ColumnAt> {
        if let (Expr::Identifier(_), [only]) = (e, expression.columns.as_slice())
            && let Binding::Item(n) = only.binding
        {
            let exact = matches!(
                columns.get(n)?,
                Combine::Sum
                    | Combine::SumDistinct
                    | Combine::BitAnd
                    | Combine::BitOr
                    | Combine::BitXor
                    | Combine::Double(_)
            );
            return exact.then_some(ColumnAt::Visible(n));
        }
        match self.added_number(expression, e)? {
            Key::Hidden(n, _) => Some(ColumnAt::Hidden(n)),
            _ => None,
        }
    }

    /// Adds a hidden column for a count, sum or variance that is not in the select list.
    pub(super) fn added_number(
        &mut self,
        expression: &'s AnalyzedExpr<'a>,
        e: &Expr,
    ) -> Option<Key> {
        let (call, argument) = self.aggregate(expression, e)?;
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
        let folded = self.folded(expression, e, None);
        let combine = folded.or(sums.then_some(Combine::Sum))?;
        let key = self.add(Hidden::Of(Comparison::Value, place), Comparison::Value);
        if let Key::Hidden(n, _) = &key
            && !self.added.iter().any(|(known, _)| known == n)
        {
            self.added.push((*n, combine));
        }
        Some(key)
    }
}

fn comparator(op: &BinaryOperator) -> Option<Comparator> {
    Some(match op {
        BinaryOperator::Eq => Comparator::Equal,
        BinaryOperator::NotEq => Comparator::NotEqual,
        BinaryOperator::Lt => Comparator::Less,
        BinaryOperator::LtEq => Comparator::LessOrEqual,
        BinaryOperator::Gt => Comparator::Greater,
        BinaryOperator::GtEq => Comparator::GreaterOrEqual,
        _ => return None,
    })
}

impl Comparator {
    /// The operator with its operands swapped.
    fn flipped(self) -> Self {
        match self {
            Comparator::Less => Comparator::Greater,
            Comparator::LessOrEqual => Comparator::GreaterOrEqual,
            Comparator::Greater => Comparator::Less,
            Comparator::GreaterOrEqual => Comparator::LessOrEqual,
            same => same,
        }
    }
}
