//! The columns by which window functions partition their rows.

use crate::analyze::Analysis;
use crate::analyze::block::{AnalyzedExpr, BlockId, BlockKind, ColumnRef};
use crate::analyze::expr_children::{Part, first_identifier, parts};
use catalog::SameName;
use sqlparser::ast::{Expr, Ident, NamedWindowExpr, Select, WindowSpec, WindowType};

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
            .flat_map(|e| windows(e.expr))
            .map(columns_of)
            .collect()
    }
}

/// The windows of an expression, excluding those of its subqueries.
fn windows(e: &Expr) -> Vec<&WindowType> {
    let (mut out, mut todo) = (Vec::new(), vec![Part::Expr(e)]);
    while let Some(part) = todo.pop() {
        if let Part::Expr(e) = part {
            if let Expr::Function(f) = e {
                out.extend(&f.over);
            }
            parts(e, &mut todo);
        }
    }
    out
}

/// The PARTITION BY of a window, or of the named window that it refers to.
fn partition<'a>(window: &'a WindowType, select: &'a Select) -> Option<&'a [Expr]> {
    let called = |name: &Ident| {
        let mut all = select.named_window.iter();
        let found = all.find(|w| w.0.value.is_name(&name.value));
        found.map(|w| &w.1)
    };
    let mut spec: &WindowSpec = match window {
        WindowType::WindowSpec(spec) => spec,
        WindowType::NamedWindow(name) => match called(name)? {
            NamedWindowExpr::WindowSpec(spec) => spec,
            NamedWindowExpr::NamedWindow(_) => return None,
        },
    };
    for _ in 0..NAMES_MAX {
        let Some(name) = spec
            .window_name
            .as_ref()
            .filter(|_| spec.partition_by.is_empty())
        else {
            return Some(&spec.partition_by);
        };
        spec = match called(name)? {
            NamedWindowExpr::WindowSpec(spec) => spec,
            NamedWindowExpr::NamedWindow(_) => return None,
        };
    }
    None
}

/// The column reference that the subexpression `e` consists of, if any.
fn named<'p, 'a>(expressions: &[&'p AnalyzedExpr<'a>], e: &Expr) -> Option<&'p ColumnRef<'a>> {
    let first = first_identifier(e)?;
    let mut columns = expressions.iter().flat_map(|p| &p.columns);
    columns.find(|c| c.name.first().is_some_and(|n| std::ptr::eq(*n, first)))
}
