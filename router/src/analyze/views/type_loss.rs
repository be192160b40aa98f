//! Information that is lost when a view column is copied into a temporary table. A server that merges a view
//! into a statement computes with the column's expression; a temporary table holds only a value of the
//! declared type.

use super::{analyzed, divides, is_materialized};
use crate::analyze::Analysis;
use crate::analyze::block::AnalyzedExpr;
use crate::analyze::context::PlanContext;
use crate::analyze::expr_children::unnested;
use catalog::definition::Column;
use catalog::{SameName, Table};
use sql::ident::is_one_of;
use sqlparser::ast::{BinaryOperator, Expr, UnaryOperator, Value};

/// What a view column loses in a temporary table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum TypeLoss {
    /// The hidden digits of a DECIMAL quotient, which are never displayed.
    Quotient,
    /// The hidden digits of a computed DOUBLE(M, D). They appear in the binary protocol and affect sorting.
    Fraction,
    /// That the value is a boolean rather than 1 or 0. Only JSON distinguishes these.
    Boolean,
    /// That the bytes are also a number, as those of 0x41 are.
    Number,
}

impl TypeLoss {
    /// The reason to put into a refusal.
    pub(crate) fn reason(self) -> &'static str {
        match self {
            TypeLoss::Quotient => {
                "it computes with a quotient of a view, which would lose digits in a temporary table"
            }
            TypeLoss::Fraction => {
                "a view computes a DOUBLE with fixed decimals, which would lose digits in a temporary table"
            }
            TypeLoss::Boolean => {
                "it uses JSON with a boolean column of a view, which would become a number \
                in a temporary table"
            }
            TypeLoss::Number => {
                "it computes with a hexadecimal literal of a view, which would become a binary string in a \
                 temporary table"
            }
        }
    }

    /// The loss that is possible for a column of this type.
    pub(crate) fn by_type(column: &Column) -> Option<TypeLoss> {
        let begins = |types: &[&str]| types.iter().any(|t| column.data_type.starts_with(t));
        [
            (&["decimal"][..], TypeLoss::Quotient),
            (&["double(", "float("], TypeLoss::Fraction),
            (&["int", "tinyint", "bigint"], TypeLoss::Boolean),
            (&["varbinary", "binary"], TypeLoss::Number),
        ]
        .into_iter()
        .find_map(|(types, lost)| begins(types).then_some(lost))
    }

    /// True if this loss, which the column's type allows, does affect the view column with index `column`.
    pub(crate) fn is_lost(self, ctx: PlanContext<'_>, view: &Table, column: usize) -> bool {
        let Some(query) = &view.definition.view else {
            return false;
        };
        if self == TypeLoss::Quotient && !divides(ctx.catalog, view) {
            return false;
        }
        let judged = analyzed(ctx, &view.definition, |a| {
            let item = a.blocks.first()?.value(column)?;
            Some(self.is_lost_of(ctx, a, item))
        });
        if self == TypeLoss::Quotient {
            return judged.unwrap_or(true);
        }
        // A UNION is materialized, like a GROUP BY, so its columns have only their declared types.
        let unknown = || self == TypeLoss::Fraction && !query.contains(" union ");
        judged.unwrap_or_else(unknown) && !is_materialized(ctx, view)
    }

    fn is_lost_of(
        self,
        ctx: PlanContext<'_>,
        analysis: &Analysis<'_>,
        item: &AnalyzedExpr<'_>,
    ) -> bool {
        if let Some(column) = item.plain_column() {
            let base_column = || {
                let i = column.instance()?;
                let table = analysis.instances[i].table()?;
                let name = &column.name.last()?.value;
                let mut columns = table.definition.columns.iter();
                let at = columns.position(|c| c.name.is_name(name))?;
                Some(self.is_lost(ctx, table, at))
            };
            return base_column().unwrap_or(self != TypeLoss::Number);
        }
        let expr = unnested(item.expr);
        match self {
            TypeLoss::Quotient => true,
            TypeLoss::Fraction => !calls(expr, &["round", "truncate", "floor", "ceiling"]),
            TypeLoss::Boolean => may_be_boolean(expr),
            TypeLoss::Number => {
                matches!(expr, Expr::Value(v) if matches!(v.value, Value::HexStringLiteral(_)))
            }
        }
    }
}

fn calls(expr: &Expr, names: &[&str]) -> bool {
    match expr {
        Expr::Function(f) => is_one_of(&f.name.to_string(), names),
        Expr::Floor { .. } => names.contains(&"floor"),
        _ => false,
    }
}

/// False if the expression is known to be numeric.
fn may_be_boolean(expr: &Expr) -> bool {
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
