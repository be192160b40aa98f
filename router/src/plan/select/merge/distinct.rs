//! COUNT, SUM and AVG of `DISTINCT x`. The shards also group by `x`, so each value arrives once per shard, in
//! order, and equal values from different shards are adjacent.

use super::planner::MergePlanner;
use super::{Combine, SortKey};
use crate::analyze::block::{AnalyzedExpr, Binding};
use crate::analyze::calls::Call;
use sql::TokenRange;
use sqlparser::ast::Expr;

/// The argument of a DISTINCT aggregate.
pub(super) struct Distinct {
    pub key: SortKey,
    pub tokens: TokenRange,
    /// The column, if the argument is a plain column.
    column: Option<(Binding, String)>,
}

impl<'s, 'a> MergePlanner<'s, 'a> {
    /// Finds the DISTINCT argument in the select list. The outer `None` means that there are several, or that
    /// its values cannot be compared.
    pub(super) fn distinct(&mut self) -> Option<Option<Distinct>> {
        let mut found: Option<Distinct> = None;
        for n in 0..self.block.items.len() {
            let Some((expression, (call, e))) = self
                .block
                .value(n)
                .and_then(|p| Some((p, self.distinct_call(p)?)))
            else {
                continue;
            };
            let by = self.compares(expression, e)?;
            let certain = expression.queries.is_empty()
                && !expression.has_unresolved
                && !expression.reads_variables;
            // Skip the keyword DISTINCT.
            let arguments = call.arguments?;
            let tokens = TokenRange::new(arguments.start + 1, arguments.end);
            let copied = certain && self.is_quiet(expression, e) && !self.has_params(tokens);
            if !copied
                || self.is_hidden_by_alias(expression)
                || self.is_long(expression)
                || self.is_bit_column(expression, e)
            {
                return None;
            }
            let column = self.named(expression, e).zip(self.column(expression, e));
            let column = column.map(|(named, column)| (named.binding, column.name.clone()));
            match &found {
                Some(known) if column.is_some() && known.column == column => {}
                Some(_) => return None,
                None => {
                    found = Some(Distinct {
                        key: self.add_sort_value(by, tokens),
                        tokens,
                        column,
                    });
                }
            }
        }
        Some(found)
    }

    /// The call and its argument, if `expression` is exactly one DISTINCT aggregate.
    fn distinct_call<'p>(&self, expression: &'p AnalyzedExpr<'_>) -> Option<(&'s Call, &'p Expr)> {
        let (call, argument) = self.aggregate_call(expression, expression.expr)?;
        let is_it = call.is_distinct && !call.name.eq_ignore_ascii_case("GROUP_CONCAT");
        is_it.then_some((call, argument?))
    }

    /// How a DISTINCT aggregate is combined across the rows of a group.
    pub(super) fn combine_distinct(&mut self, expression: &AnalyzedExpr<'_>) -> Option<Combine> {
        let (call, _) = self.distinct_call(expression)?;
        let name = call.name.trim_matches('`').to_ascii_uppercase();
        // Servers average distinct temporal values with fewer digits than numbers.
        let of_times = self.uses_column(expression, |c| c.base_type().contains("time"));
        match name.as_str() {
            "AVG" if of_times => None,
            "COUNT" | "SUM" => Some(Combine::SumDistinct),
            "AVG" if !self.hides_digits(expression, call.arguments?) => self.average(call),
            _ => None,
        }
    }
}
