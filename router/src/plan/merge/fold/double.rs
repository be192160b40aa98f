//! Aggregates that servers compute in floating point, row after row.

use super::{RowOrder, Wrapped};
use crate::analyze::block::Piece;
use crate::analyze::calls::Call;
use crate::plan::merge::expressions::{arguments, choices};
use crate::plan::merge::find::Finder;
use crate::plan::merge::{Combine, Hidden};
use sqlparser::ast::{BinaryOperator, DataType, Expr, UnaryOperator};

/// Functions whose values are floating-point numbers.
const FLOATING: [&str; 8] = ["SQRT", "POW", "POWER", "EXP", "LN", "LOG", "LOG2", "LOG10"];
/// Those whose values are if their first argument is.
const KEEPING: [&str; 3] = ["ABS", "ROUND", "TRUNCATE"];
/// Types that servers compute with in floating point.
const FLOATING_TYPES: [&str; 4] = ["float", "double", "char", "varchar"];

/// What is computed of the numbers of a group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Statistic {
    /// SUM.
    Sum,
    /// AVG.
    Average,
    /// VARIANCE, STD and their kin.
    Spread {
        /// It divides by one less than there are numbers.
        is_of_sample: bool,
        /// The root of the variance.
        is_deviation: bool,
    },
}

/// Such an aggregate; columns are added ones, by their numbers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FoldedDouble {
    /// Which one it is.
    pub statistic: Statistic,
    /// The column with the argument, with all its bits.
    pub value: usize,
    /// For ROUND around it: the column with the digits, and one with what a small negative number is rounded
    /// to, which has a sign on some servers.
    pub round: Option<(usize, usize)>,
    /// No function stands around it.
    pub(super) is_bare: bool,
}

fn statistic(name: &str) -> Option<Statistic> {
    let spread = |is_of_sample, is_deviation| Statistic::Spread {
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

impl<'a> Finder<'_, 'a> {
    pub(super) fn folded_double(
        &mut self,
        piece: &Piece<'a>,
        call: &Call,
        wrapped: &Wrapped<'_>,
    ) -> Option<(Combine, RowOrder)> {
        let statistic = statistic(&call.name).filter(|_| !call.is_distinct)?;
        let [argument] = arguments(wrapped.aggregate, &[&call.name])?[..] else {
            return None;
        };
        if !matches!(statistic, Statistic::Spread { .. }) && !self.is_double(piece, argument) {
            return None;
        }
        let (order, tokens) = (self.order_of_rows(Vec::new())?, call.arguments?);
        // As text, FLOAT and DOUBLE(m,d) have fewer digits than their product with this.
        let value = self.add_column(Hidden::Around("MAX((", tokens, ") * 1e0)"));
        let round = wrapped.round.map(|digits| {
            let digits = match digits {
                Some(token) => self.add_literal(token),
                None => self.add_column(Hidden::Column("0".into())),
            };
            let zero = self.add_column(Hidden::Column("ROUND(-1e-1)".into()));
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

    /// True if a sum of `e` should be a floating-point number; the columns of the answers show whether it is.
    fn is_double(&self, piece: &Piece<'a>, e: &Expr) -> bool {
        use BinaryOperator::{Divide, Minus, Multiply, Plus};
        let is = |e: &Expr| self.is_double(piece, e);
        if let Some(all) = choices(e) {
            return all.into_iter().any(is);
        }
        match e {
            Expr::Identifier(_) | Expr::CompoundIdentifier(_) => self
                .column(piece, e)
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
            Expr::Function(f) => match arguments(f, &KEEPING) {
                Some(all) => all.first().is_some_and(|e| is(e)),
                None => arguments(f, &FLOATING).is_some(),
            },
            _ => false,
        }
    }
}
