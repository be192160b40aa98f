//! The columns by which window functions partition their rows.

use crate::analyze::Analysis;
use crate::analyze::block::{AnalyzedExpr, BlockId, BlockKind, ColumnRef};
use crate::analyze::expr_children::{first_identifier, subexpressions};
use catalog::SameName;
use sqlparser::ast::{Expr, Ident, NamedWindowExpr, Select, WindowType};

/// The longest chain of named windows that is followed.
const NAMES_MAX: usize = 16;

impl<'a> Analysis<'a> {
    /// For each window in the `expressions` of a block, the plain columns of its PARTITION BY.
    pub(super) fn window_partitions<'s>(
        &self,
        id: BlockId,
        expressions: &[&'s AnalyzedExpr<'a>],
    ) -> Vec<Vec<&'s ColumnRef<'a>>> {
        let columns_of = |window| {
            let BlockKind::Select(select) = self.blocks[id].kind else {
                return Vec::new();
            };
            let by = partition(window, select).unwrap_or_default();
            by.iter().filter_map(|e| named(expressions, e)).collect()
        };
        let windowed = expressions
            .iter()
            .filter(|e| e.calls.iter().any(|c| self.calls[*c].is_windowed));
        windowed
            .flat_map(|e| subexpressions(e.expr))
            .filter_map(|e| match e {
                Expr::Function(f) => f.over.as_ref(),
                _ => None,
            })
            .map(columns_of)
            .collect()
    }
}

/// The PARTITION BY of a window, or of the named window that it refers to.
fn partition<'a>(window: &'a WindowType, select: &'a Select) -> Option<&'a [Expr]> {
    let called = |name: &Ident| {
        let mut all = select.named_window.iter();
        match &all.find(|w| w.0.value.is_name(&name.value))?.1 {
            NamedWindowExpr::WindowSpec(spec) => Some(spec),
            NamedWindowExpr::NamedWindow(_) => None,
        }
    };
    let mut spec = match window {
        WindowType::WindowSpec(spec) => spec,
        WindowType::NamedWindow(name) => called(name)?,
    };
    for _ in 0..NAMES_MAX {
        match &spec.window_name {
            Some(name) if spec.partition_by.is_empty() => spec = called(name)?,
            _ => return Some(&spec.partition_by),
        }
    }
    None
}

/// The column reference that the subexpression `e` consists of, if any.
fn named<'p, 'a>(expressions: &[&'p AnalyzedExpr<'a>], e: &Expr) -> Option<&'p ColumnRef<'a>> {
    let first = first_identifier(e)?;
    let mut columns = expressions.iter().flat_map(|p| &p.columns);
    columns.find(|c| c.name.first().is_some_and(|n| std::ptr::eq(*n, first)))
}
