//! What a column of a view is beyond its type. A server that merges a view into a statement computes with the
//! column's expression; a copy has a value of the type alone.

use super::{analyzed, divides, is_materialized};
use crate::analyze::Analysis;
use crate::analyze::block::{Meaning, Piece};
use crate::plan::PlanContext;
use catalog::definition::Column;
use catalog::{SameName, Table};
use sqlparser::ast::{BinaryOperator, Expr, UnaryOperator, Value};

/// What a copy of a column lacks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Lost {
    /// Digits of a DECIMAL quotient. They are never shown.
    Quotient,
    /// Digits of a computed DOUBLE(M, D). The binary protocol shows them, and they are sorted by.
    Fraction,
    /// That it is true or false, not 1 or 0. Only JSON knows the difference.
    Truth,
    /// That its bytes are a number too, as those of 0x41 are.
    Number,
}

impl Lost {
    /// For the text of a refusal.
    pub(crate) fn reason(self) -> &'static str {
        match self {
            Lost::Quotient => {
                "it computes with a quotient of a view, which has more digits than copies of it"
            }
            Lost::Fraction => {
                "a view computes a DOUBLE with fixed decimals, which has more digits than copies of it"
            }
            Lost::Truth => "it has JSON and a condition of a view, whose copies are numbers",
            Lost::Number => {
                "it computes with a hexadecimal literal of a view, whose copies are bytes"
            }
        }
    }

    /// What a column of this type can lack.
    pub(crate) fn by_type(column: &Column) -> Option<Lost> {
        let begins = |types: &[&str]| types.iter().any(|t| column.data_type.starts_with(t));
        [
            (&["decimal"][..], Lost::Quotient),
            (&["double(", "float("], Lost::Fraction),
            (&["int", "tinyint", "bigint"], Lost::Truth),
            (&["varbinary", "binary"], Lost::Number),
        ]
        .into_iter()
        .find_map(|(types, lost)| begins(types).then_some(lost))
    }

    /// True if copies of the column at this place of a view, whose type can lack this, do.
    pub(crate) fn is_lost(self, ctx: PlanContext<'_>, view: &Table, column: usize) -> bool {
        let Some(query) = &view.definition.view else {
            return false;
        };
        if self == Lost::Quotient && !divides(ctx.catalog, view) {
            return false;
        }
        let judged = analyzed(ctx, &view.definition, |a| {
            let item = a.blocks.first()?.value(column)?;
            Some(self.is_lost_of(ctx, a, item))
        });
        if self == Lost::Quotient {
            return judged.unwrap_or(true);
        }
        // The rows of a UNION are computed first, as those of groups are: they have the types alone.
        let unknown = || self == Lost::Fraction && !query.contains(" union ");
        judged.unwrap_or_else(unknown) && !is_materialized(ctx, view)
    }

    fn is_lost_of(self, ctx: PlanContext<'_>, a: &Analysis<'_>, item: &Piece<'_>) -> bool {
        if let Some(column) = item.plain_column() {
            let behind = || {
                let Meaning::Instance(i) = column.meaning else {
                    return None;
                };
                let (table, name) = (a.instances[i].table()?, &column.name.last()?.value);
                let mut columns = table.definition.columns.iter();
                let at = columns.position(|c| c.name.is_name(name))?;
                Some(self.is_lost(ctx, table, at))
            };
            return behind().unwrap_or(self != Lost::Number);
        }
        let mut expr = item.expr;
        while let Expr::Nested(inner) = expr {
            expr = inner;
        }
        match self {
            Lost::Quotient => true,
            Lost::Fraction => !calls(expr, &["round", "truncate", "floor", "ceiling"]),
            Lost::Truth => may_be_truth(expr),
            Lost::Number => {
                matches!(expr, Expr::Value(v) if matches!(v.value, Value::HexStringLiteral(_)))
            }
        }
    }
}

fn calls(expr: &Expr, names: &[&str]) -> bool {
    match expr {
        Expr::Function(f) => {
            let name = f.name.to_string();
            names.iter().any(|n| name.eq_ignore_ascii_case(n))
        }
        Expr::Floor { .. } => names.contains(&"floor"),
        _ => false,
    }
}

/// False for what is known to be a number.
fn may_be_truth(expr: &Expr) -> bool {
    use BinaryOperator as B;
    match expr {
        Expr::BinaryOp { op, .. } => !matches!(
            op,
            B::Plus | B::Minus | B::Multiply | B::Modulo | B::MyIntegerDivide
        ),
        Expr::UnaryOp { op, .. } => *op != UnaryOperator::Minus,
        Expr::Value(v) => !matches!(v.value, Value::Number(..)),
        Expr::Cast { .. } => false,
        _ => !calls(expr, &NUMBERS),
    }
}

const NUMBERS: [&str; 8] = [
    "floor",
    "round",
    "abs",
    "year",
    "month",
    "octet_length",
    "char_length",
    "length",
];
