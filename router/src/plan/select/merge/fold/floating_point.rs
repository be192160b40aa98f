//! Aggregates that servers compute in floating point, row by row.

use super::{RowOrder, Wrapped};
use crate::analyze::block::AnalyzedExpr;
use crate::analyze::calls::Call;
use crate::plan::select::merge::planner::MergePlanner;
use crate::plan::select::merge::sort_expressions::{arguments, choices};
use crate::plan::select::merge::{ColumnAt, Combine, Hidden};
use sqlparser::ast::{BinaryOperator, DataType, Expr, UnaryOperator};

/// Functions that return floating-point numbers.
const FLOATING: [&str; 8] = ["SQRT", "POW", "POWER", "EXP", "LN", "LOG", "LOG2", "LOG10"];
/// Functions that return a floating-point number if their first argument is one.
const TYPE_PRESERVING: [&str; 3] = ["ABS", "ROUND", "TRUNCATE"];
/// Column types that servers evaluate in floating point.
const FLOATING_TYPES: [&str; 4] = ["float", "double", "char", "varchar"];

/// The kind of a floating-point aggregate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Statistic {
    /// SUM.
    Sum,
    /// AVG.
    Average,
    /// VARIANCE, STD and their variants.
    Variance {
        /// The sample variant, which divides by `n - 1`.
        is_of_sample: bool,
        /// The standard deviation: the square root of the variance.
        is_deviation: bool,
    },
}

/// A folded floating-point aggregate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FoldedDouble {
    /// The aggregate function.
    pub statistic: Statistic,
    /// The column with the argument at full precision.
    pub value: ColumnAt,
    /// For an enclosing ROUND: the column with the precision, and a column with the rounded value of a small
    /// negative number, which is a negative zero on some servers.
    pub round: Option<(ColumnAt, ColumnAt)>,
    /// No function encloses the aggregate.
    pub(crate) is_bare: bool,
}

fn statistic(name: &str) -> Option<Statistic> {
    let spread = |is_of_sample, is_deviation| Statistic::Variance {
        is_of_sample,
        is_deviation,
    };
    Some(match name.to_ascii_uppercase().as_str() {
        "SUM" => Statistic::Sum,
        "AVG" => Statistic::Average,
        "VARIANCE" | "VAR_POP" => spread(false, false),
        "VAR_SAMP" => spread(true, false),
        "STD" | "STDDEV" | "STDDEV_POP" => spread(false, true),
        "STDDEV_SAMP" => spread(true, true),
        _ => return None,
    })
}

impl<'a> MergePlanner<'_, 'a> {
    pub(super) fn folded_double(
        &mut self,
        expression: &AnalyzedExpr<'a>,
        call: &Call,
        wrapped: &Wrapped<'_>,
    ) -> Option<(Combine, RowOrder)> {
        let statistic = statistic(&call.name).filter(|_| !call.is_distinct)?;
        let [argument] = arguments(wrapped.aggregate, &[&call.name])?[..] else {
            return None;
        };
        if !matches!(statistic, Statistic::Variance { .. }) && !self.is_double(expression, argument)
        {
            return None;
        }
        let order = self.order_of_rows(Vec::new())?;
        let tokens = call.arguments?;
        // As text, FLOAT and DOUBLE(m,d) have fewer digits than their product with 1e0.
        let value = self.add_column(Hidden::around("MAX(({}) * 1e0)", tokens));
        let round = wrapped.round.map(|digits| {
            let digits = match digits {
                Some(token) => self.add_literal(token),
                None => self.add_column(Hidden::column("0".into())),
            };
            let zero = self.add_column(Hidden::column("ROUND(-1e-1)".into()));
            (digits, zero)
        });
        let folded = FoldedDouble {
            statistic,
            value,
            round,
            is_bare: wrapped.is_bare,
        };
        Some((Combine::Double(folded), order))
    }

    /// True if a sum of `operand` should be a floating-point number; the result metadata confirms it.
    fn is_double(&self, expression: &AnalyzedExpr<'a>, operand: &Expr) -> bool {
        use BinaryOperator::{Divide, Minus, Multiply, Plus};
        let is = |operand: &Expr| self.is_double(expression, operand);
        if let Some(all) = choices(operand) {
            return all.into_iter().any(is);
        }
        match operand {
            Expr::Identifier(_) | Expr::CompoundIdentifier(_) => self
                .column(expression, operand)
                .is_some_and(|c| FLOATING_TYPES.contains(&c.base_type())),
            Expr::UnaryOp {
                op: UnaryOperator::Minus | UnaryOperator::Plus,
                expr,
            } => is(expr),
            Expr::BinaryOp {
                left,
                op: Plus | Minus | Multiply | Divide,
                right,
            } => is(left) || is(right),
            Expr::Cast { data_type, .. } => {
                matches!(data_type, DataType::Double(_) | DataType::Float(_))
            }
            Expr::Function(f) => match arguments(f, &TYPE_PRESERVING) {
                Some(all) => all.first().is_some_and(|operand| is(operand)),
                None => arguments(f, &FLOATING).is_some(),
            },
            _ => false,
        }
    }
}
