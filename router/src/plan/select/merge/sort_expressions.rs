//! Sort and grouping expressions other than columns and simple computations on them.

use super::SortKey;
use super::planner::MergePlanner;
use crate::analyze::block::AnalyzedExpr;
use crate::analyze::comparison::Comparison;
use crate::analyze::condition::source;
use crate::parse::value_source::ValueSource;
use sql::TokenKind;
use sqlparser::ast::{Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, Value};

/// The arguments of `function`, if it calls one of the functions in `names`.
pub(super) fn arguments<'e>(function: &'e Function, names: &[&str]) -> Option<Vec<&'e Expr>> {
    let name = function.name.to_string();
    let is_it = names.iter().any(|n| name.eq_ignore_ascii_case(n));
    let (FunctionArguments::List(list), true) = (&function.args, is_it) else {
        return None;
    };
    let plain = |argument: &'e FunctionArg| match argument {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(e)) => Some(e),
        _ => None,
    };
    list.args.iter().map(plain).collect()
}

/// The alternatives of a conditional expression such as CASE, IF or COALESCE.
pub(super) fn choices(expr: &Expr) -> Option<Vec<&Expr>> {
    match expr {
        Expr::Nested(e) => Some(vec![e]),
        Expr::Case {
            conditions,
            else_result,
            ..
        } => {
            let results = conditions.iter().map(|when| &when.result);
            Some(results.chain(else_result.as_deref()).collect())
        }
        Expr::Function(f) => match arguments(f, &["IF"]) {
            Some(all) => Some(all.get(1..)?.to_vec()),
            None => arguments(f, &["COALESCE", "IFNULL", "NULLIF", "GREATEST", "LEAST"]),
        },
        _ => None,
    }
}

impl<'a> MergePlanner<'_, 'a> {
    /// Adds a hidden column for a numeric or temporal ORDER BY item. If it raises a warning, which the shards
    /// would report twice, the statement falls back to a gather.
    pub(super) fn computed_key(&mut self, expression: &AnalyzedExpr<'a>) -> Option<SortKey> {
        let properties = self.a.properties(expression);
        let certain = expression.queries.is_empty() && !expression.has_unresolved;
        let repeats = properties.is_row_local() && !properties.effects.waits;
        if !certain
            || !repeats
            || expression.columns.is_empty()
            || !self.is_value(expression, expression.expr)
        {
            return None;
        }
        let tokens = expression.tokens.filter(|t| !t.is_empty())?;
        Some(self.add_sort_value(Comparison::Computed, tokens))
    }

    /// True if `expr` should be numeric or temporal; the result metadata confirms it at execution.
    fn is_value(&self, expression: &AnalyzedExpr<'a>, expr: &Expr) -> bool {
        match (expr, choices(expr)) {
            (Expr::Value(v), _) => {
                matches!(
                    v.value,
                    Value::Number(..) | Value::Null | Value::Placeholder(_)
                )
            }
            (_, Some(all)) => all.into_iter().all(|e| self.is_value(expression, e)),
            (_, None) => self.compares(expression, expr) == Some(Comparison::Value),
        }
    }

    /// The token of the format, if `expr` is DATE_FORMAT of a date column.
    pub(super) fn date_format(&self, expression: &AnalyzedExpr<'a>, expr: &Expr) -> Option<u32> {
        let Expr::Function(f) = expr else { return None };
        let [date, format] = arguments(f, &["DATE_FORMAT"])?[..] else {
            return None;
        };
        let column = self.column(expression, date)?;
        let is_date = ["date", "datetime", "timestamp"].contains(&column.base_type());
        let ValueSource::Literal { token, .. } = source(self.a.tokens, format)? else {
            return None;
        };
        let is_text = self.a.tokens.get(token as usize)?.kind == TokenKind::Str;
        (is_date && is_text).then_some(token)
    }

    /// True if `left` and `right` are the same expression on the same columns; their literals are compared
    /// at each execution.
    pub(super) fn is_written_alike(
        &mut self,
        left: &AnalyzedExpr<'a>,
        right: &AnalyzedExpr<'a>,
    ) -> bool {
        let (Some(x), Some(y)) = (self.copied(left), self.copied(right)) else {
            return false;
        };
        let mut columns = left.columns.iter().zip(&right.columns);
        let is_alike = left.expr == right.expr
            && x.end - x.start == y.end - y.start
            && columns.all(|(left, right)| left.binding == right.binding);
        if is_alike {
            self.equal.extend((x.start..x.end).zip(y.start..y.end));
        }
        is_alike
    }
}
