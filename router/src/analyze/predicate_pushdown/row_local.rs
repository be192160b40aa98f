//! Row-local predicates, which a shard evaluates exactly as the statement would on a temporary table.

use super::type_check::has_special_is_null;
use crate::analyze::Analysis;
use crate::analyze::block::{AnalyzedExpr, ColumnRef};
use crate::analyze::calls::Call;
use crate::analyze::expr_children::{column_of, subexpressions, unnested};
use crate::parse::functions::Effects;
use catalog::Table;
use sql::Op;
use sql::ident::is_one_of;
use sqlparser::ast::Expr;

/// Functions that take a column rather than its value.
const COLUMN_FUNCTIONS: [&str; 4] = ["DEFAULT", "VALUE", "VALUES", "ISNULL"];
/// Functions whose first argument is a keyword, which the parser treats as a column.
const WITH_UNIT: [&str; 3] = ["TIMESTAMPADD", "TIMESTAMPDIFF", "GET_FORMAT"];

impl Analysis<'_> {
    /// True if a condition depends only on the row's values, the session's settings and the time. Views are
    /// excluded: their columns can have more digits and other collations than in a temporary table.
    pub(super) fn is_row_local(&self, expression: &AnalyzedExpr<'_>, table: &Table) -> bool {
        let mut calls = self.calls_of(expression);
        !table.is_view()
            && calls.all(depends_only_on_arguments)
            && !depends_on_position(expression.expr, table)
    }

    /// True for DAY in `TIMESTAMPDIFF(DAY, a, b)`.
    pub(super) fn is_unit(&self, column: &ColumnRef<'_>) -> bool {
        let function = column.tokens.and_then(|t| t.start.checked_sub(2));
        let found = self.outline.as_ref().zip(function);
        found.is_some_and(|(o, at)| o.is_word(at, &WITH_UNIT) && o.is_op(at + 1, Op::LParen))
    }
}

fn depends_only_on_arguments(call: &Call) -> bool {
    let name = call.name.trim_matches('`');
    let besides_clock = call.function.map(|f| Effects {
        clock: false,
        ..f.effects
    });
    besides_clock == Some(Effects::default())
        && !call.is_stored
        && !call.combines_rows()
        && !is_one_of(name, &COLUMN_FUNCTIONS)
}

/// True if `expr` contains a full-text search, or an IS NULL whose meaning depends on its position.
fn depends_on_position(expr: &Expr, table: &Table) -> bool {
    subexpressions(expr).into_iter().any(|e| match e {
        Expr::MatchAgainst { .. } => true,
        Expr::IsNull(of) | Expr::IsNotNull(of) | Expr::IsUnknown(of) => {
            let column = column_of(unnested(of)).and_then(|n| table.definition.column(n));
            column.is_some_and(has_special_is_null)
        }
        _ => false,
    })
}
