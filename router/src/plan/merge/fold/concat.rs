//! GROUP_CONCAT: shards make the text of each row, and the proxy joins these.

use super::{RowOrder, Wrapped};
use crate::analyze::block::Piece;
use crate::analyze::calls::Call;
use crate::plan::merge::find::Finder;
use crate::plan::merge::{ColumnAt, Combine, Hidden};
use sql::{TokenKind, TokenRange};
use sqlparser::ast::{
    Expr, FunctionArg, FunctionArgExpr, FunctionArgumentClause, FunctionArgumentList,
    FunctionArguments, OrderBySort,
};

/// A GROUP_CONCAT; columns are added ones, by their numbers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FoldedText {
    /// The text of one row, or NULL.
    pub text: ColumnAt,
    /// The column with its length in bytes, before a shard has cut it.
    pub length: usize,
    /// That with the name of its character set, in which lengths count.
    pub charset: usize,
    /// That with group_concat_max_len.
    pub length_max: usize,
    /// That with max_allowed_packet, at which some servers cut too.
    pub packet_max: usize,
    /// That with the separator, unless it is a comma.
    pub separator: Option<usize>,
    /// That with the number behind LIMIT.
    pub limit: Option<usize>,
    /// Of rows with one value of the last key, one counts.
    pub is_distinct: bool,
    /// A server keeps the rows, and joins them only when it needs the value.
    pub is_sorted: bool,
}

/// Where the parts of a call stand.
struct Places {
    values: TokenRange,
    separator: Option<u32>,
    limit: Option<u32>,
}

impl<'a> Finder<'_, 'a> {
    pub(super) fn folded_text(
        &mut self,
        piece: &Piece<'a>,
        call: &Call,
        wrapped: &Wrapped<'_>,
        item: usize,
    ) -> Option<(Combine, RowOrder)> {
        let (FunctionArguments::List(list), None) = (&wrapped.aggregate.args, wrapped.round) else {
            return None;
        };
        let columns = self.sorted_by(piece, list)?;
        let is_sorted = !columns.is_empty() || call.is_distinct;
        // A server that keeps the rows joins the numbers of BIT values, and otherwise their bytes.
        if is_sorted && self.uses_column(piece, |c| c.base_type() == "bit") {
            return None;
        }
        let order = match call.is_distinct {
            true => self.order_of_values(piece, list, columns)?,
            false => self.order_of_rows(columns)?,
        };
        let places = self.places(call)?;
        // A row of a shard stands for many with DISTINCT.
        let of_row = match call.is_distinct {
            true => "GROUP_CONCAT(DISTINCT ",
            false => "GROUP_CONCAT(",
        };
        let mut around =
            |before, after| self.add_column(Hidden::Around(before, places.values, after));
        let folded = FoldedText {
            text: match wrapped.is_bare && places.limit.is_none() {
                true => ColumnAt::Visible(item),
                false => ColumnAt::Hidden(around(of_row, ")")),
            },
            length: around("MAX(OCTET_LENGTH(CONCAT(", ")))"),
            charset: around("MAX(CHARSET(CONCAT(", ")))"),
            length_max: self.add_column(Hidden::Column("@@group_concat_max_len".into())),
            packet_max: self.add_column(Hidden::Column("@@max_allowed_packet".into())),
            separator: places.separator.map(|token| self.add_literal(token)),
            limit: places.limit.map(|token| self.add_literal(token)),
            is_distinct: call.is_distinct,
            is_sorted,
        };
        Some((Combine::Concat(folded), order))
    }

    /// The name of a column that servers sort by all of.
    fn sortable(&self, piece: &Piece<'a>, e: &Expr) -> Option<String> {
        let column = self.column(piece, e)?;
        let is_odd = ["text", "blob", "bit"]
            .iter()
            .any(|t| column.base_type().ends_with(t));
        (!is_odd).then(|| column.name.clone())
    }

    /// The columns of its own ORDER BY; `None` if it has something else.
    fn sorted_by(
        &self,
        piece: &Piece<'a>,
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
                let name = self.sortable(piece, &item.expr)?;
                if !out.iter().any(|(known, _)| *known == name) {
                    out.push((name, matches!(item.options.sort, Some(OrderBySort::Desc))));
                }
            }
        }
        Some(out)
    }

    /// For DISTINCT of one column, whose values servers sort even without ORDER BY.
    fn order_of_values(
        &self,
        piece: &Piece<'a>,
        list: &FunctionArgumentList,
        mut columns: Vec<(String, bool)>,
    ) -> Option<RowOrder> {
        let [FunctionArg::Unnamed(FunctionArgExpr::Expr(e))] = &list.args[..] else {
            return None;
        };
        let name = self.sortable(piece, e)?;
        if columns.is_empty() {
            columns.push((name.clone(), false));
        }
        matches!(&columns[..], [(only, _)] if *only == name).then_some(RowOrder {
            columns,
            is_distinct: true,
        })
    }

    fn places(&self, call: &Call) -> Option<Places> {
        let (outline, all) = (self.a.outline.as_ref()?, call.arguments?);
        // None of these words is a name, and the call has no subquery.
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
        Some(Places {
            values: TokenRange::new(all.start + u32::from(call.is_distinct), end),
            separator: literal("SEPARATOR", TokenKind::Str)?,
            limit: literal("LIMIT", TokenKind::Int)?,
        })
    }
}
