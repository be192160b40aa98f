//! Conditions that a shard computes for a row as the statement would on a copy of it.

use super::kinds::is_null_finds_more;
use crate::analyze::Analysis;
use crate::analyze::block::{NamedColumn, Piece};
use crate::analyze::calls::Call;
use crate::analyze::expression::{Part, parts};
use crate::functions::Effects;
use catalog::Table;
use sql::Op;
use sqlparser::ast::Expr;

/// Functions that take a column, not its value.
const OF_COLUMN: [&str; 4] = ["DEFAULT", "VALUE", "VALUES", "ISNULL"];
/// Functions whose first argument is a word, which the parser takes for a column.
const WITH_UNIT: [&str; 3] = ["TIMESTAMPADD", "TIMESTAMPDIFF", "GET_FORMAT"];

impl Analysis<'_> {
    /// True if a condition follows from the values of a row, the session's settings and the time. The columns
    /// of a view can have more digits, and other collations, than their copies.
    pub(super) fn is_of_row(&self, piece: &Piece<'_>, table: &Table) -> bool {
        let mut calls = piece.calls.iter().map(|c| &self.calls[*c]);
        !table.is_view() && calls.all(is_of_arguments) && !depends_on_place(piece.expr, table)
    }

    /// True for DAY in `TIMESTAMPDIFF(DAY, a, b)`.
    pub(super) fn is_unit(&self, column: &NamedColumn<'_>) -> bool {
        let function = column.tokens.and_then(|t| t.start.checked_sub(2));
        let found = self.outline.as_ref().zip(function);
        found.is_some_and(|(o, at)| o.is_word(at, &WITH_UNIT) && o.is_op(at + 1, Op::LParen))
    }
}

fn is_of_arguments(call: &Call) -> bool {
    let name = call.name.trim_matches('`');
    let besides_clock = call.function.map(|f| Effects {
        clock: false,
        ..f.effects
    });
    besides_clock == Some(Effects::default())
        && !call.is_stored
        && !call.combines_rows()
        && !OF_COLUMN.iter().any(|n| name.eq_ignore_ascii_case(n))
}

/// True if it has a full-text search, or an IS NULL whose meaning depends on where it stands.
fn depends_on_place(e: &Expr, table: &Table) -> bool {
    let mut todo = vec![Part::Expr(e)];
    while let Some(Part::Expr(e)) = todo.pop() {
        match e {
            Expr::MatchAgainst { .. } => return true,
            Expr::IsNull(of) | Expr::IsNotNull(of) | Expr::IsUnknown(of) => {
                let column = name(of).and_then(|n| table.definition.column(n));
                if column.is_some_and(is_null_finds_more) {
                    return true;
                }
            }
            _ => {}
        }
        parts(e, &mut todo);
    }
    false
}

fn name(e: &Expr) -> Option<&str> {
    match e {
        Expr::Nested(e) => name(e),
        Expr::Identifier(name) => Some(&name.value),
        Expr::CompoundIdentifier(parts) => Some(&parts.last()?.value),
        _ => None,
    }
}
