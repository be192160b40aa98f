//! GROUP_CONCAT: the shards produce the string of each row, and the proxy concatenates them.

use super::{RowOrder, Wrapped};
use crate::analyze::block::AnalyzedExpr;
use crate::analyze::calls::Call;
use crate::plan::select::merge::planner::MergePlanner;
use crate::plan::select::merge::{ColumnAt, Combine, Hidden};
use sql::{TokenKind, TokenRange};
use sqlparser::ast::{
    Expr, FunctionArg, FunctionArgExpr, FunctionArgumentClause, FunctionArgumentList,
    FunctionArguments, OrderBySort,
};

/// A folded GROUP_CONCAT.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FoldedConcat {
    /// The string of one row, or NULL.
    pub text: ColumnAt,
    /// The column with the string's length in bytes, before a shard truncates it.
    pub length: ColumnAt,
    /// The column with the name of the character set in which lengths are measured.
    pub charset: ColumnAt,
    /// The column with `group_concat_max_len`.
    pub length_max: ColumnAt,
    /// The column with `max_allowed_packet`, at which some servers also truncate.
    pub packet_max: ColumnAt,
    /// The column with the separator; `None` for the default comma.
    pub separator: Option<ColumnAt>,
    /// The column with the value of LIMIT.
    pub limit: Option<ColumnAt>,
    /// Only one row counts per value of the last sort key.
    pub is_distinct: bool,
    /// A server would buffer the rows and concatenate them only when it needs the value.
    pub is_sorted: bool,
}

/// The token positions of the parts of a GROUP_CONCAT call.
struct ConcatTokens {
    values: TokenRange,
    separator: Option<u32>,
    limit: Option<u32>,
}

impl<'a> MergePlanner<'_, 'a> {
    pub(super) fn folded_concat(
        &mut self,
        expression: &AnalyzedExpr<'a>,
        call: &Call,
        wrapped: &Wrapped<'_>,
        item: usize,
    ) -> Option<(Combine, RowOrder)> {
        let (FunctionArguments::List(list), None) = (&wrapped.aggregate.args, wrapped.round) else {
            return None;
        };
        let columns = self.sorted_by(expression, list)?;
        let is_sorted = !columns.is_empty() || call.is_distinct;
        // A server that buffers the rows concatenates BIT values as numbers, and otherwise as bytes.
        if is_sorted && self.uses_column(expression, |c| c.base_type() == "bit") {
            return None;
        }
        let order = if call.is_distinct {
            self.order_of_values(expression, list, columns)?
        } else {
            self.order_of_rows(columns)?
        };
        let places = self.places(call)?;
        // With DISTINCT, one row from a shard represents many.
        let of_row = if call.is_distinct {
            "GROUP_CONCAT(DISTINCT {})"
        } else {
            "GROUP_CONCAT({})"
        };
        let mut around = |template| self.add_column(Hidden::around(template, places.values));
        let folded = FoldedConcat {
            text: if wrapped.is_bare && places.limit.is_none() {
                ColumnAt::Visible(item)
            } else {
                around(of_row)
            },
            length: around("MAX(OCTET_LENGTH(CONCAT({})))"),
            charset: around("MAX(CHARSET(CONCAT({})))"),
            length_max: self.add_column(Hidden::column("@@group_concat_max_len".into())),
            packet_max: self.add_column(Hidden::column("@@max_allowed_packet".into())),
            separator: places.separator.map(|token| self.add_literal(token)),
            limit: places.limit.map(|token| self.add_literal(token)),
            is_distinct: call.is_distinct,
            is_sorted,
        };
        Some((Combine::Concat(folded), order))
    }

    /// The name of the column `expr`, if servers sort by its entire value.
    fn sortable(&self, expression: &AnalyzedExpr<'a>, expr: &Expr) -> Option<String> {
        let column = self.column(expression, expr)?;
        let is_odd = ["text", "blob", "bit"]
            .iter()
            .any(|t| column.base_type().ends_with(t));
        (!is_odd).then(|| column.name.clone())
    }

    /// The columns of the call's own ORDER BY; `None` if it has other expressions.
    fn sorted_by(
        &self,
        expression: &AnalyzedExpr<'a>,
        list: &FunctionArgumentList,
    ) -> Option<Vec<(String, bool)>> {
        let mut out: Vec<(String, bool)> = Vec::new();
        for clause in &list.clauses {
            let items = match clause {
                FunctionArgumentClause::OrderBy(items) => items,
                FunctionArgumentClause::Separator(_) | FunctionArgumentClause::Limit(_) => continue,
                _ => return None,
            };
            for item in items {
                let name = self.sortable(expression, &item.expr)?;
                if !out.iter().any(|(known, _)| *known == name) {
                    out.push((name, matches!(item.options.sort, Some(OrderBySort::Desc))));
                }
            }
        }
        Some(out)
    }

    /// The row order for DISTINCT on one column, whose values servers sort even without ORDER BY.
    fn order_of_values(
        &self,
        expression: &AnalyzedExpr<'a>,
        list: &FunctionArgumentList,
        mut columns: Vec<(String, bool)>,
    ) -> Option<RowOrder> {
        let [FunctionArg::Unnamed(FunctionArgExpr::Expr(e))] = &list.args[..] else {
            return None;
        };
        let name = self.sortable(expression, e)?;
        if columns.is_empty() {
            columns.push((name.clone(), false));
        }
        matches!(&columns[..], [(only, _)] if *only == name).then_some(RowOrder {
            columns,
            is_distinct: true,
        })
    }

    fn places(&self, call: &Call) -> Option<ConcatTokens> {
        let outline = self.a.outline.as_ref()?;
        let all = call.arguments?;
        // These keywords cannot be identifiers, and the call has no subquery.
        let find = |words: &[&str]| (all.start..all.end).find(|at| outline.is_word(*at, words));
        let literal = |word, kind| match find(&[word]) {
            Some(at) if at + 2 == all.end && self.is_kind(at + 1, kind) => Some(Some(at + 1)),
            Some(_) => None,
            None => Some(None),
        };
        if outline.is_word(all.start, &["ALL"]) {
            return None;
        }
        let end = find(&["ORDER", "SEPARATOR", "LIMIT"]).unwrap_or(all.end);
        Some(ConcatTokens {
            values: TokenRange::new(all.start + u32::from(call.is_distinct), end),
            separator: literal("SEPARATOR", TokenKind::Str)?,
            limit: literal("LIMIT", TokenKind::Int)?,
        })
    }
}
