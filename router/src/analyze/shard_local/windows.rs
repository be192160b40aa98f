//! Checks that window functions are partitioned by the sharding key.

use super::LocalityChecker;
use super::joins::ShardedSources;
use crate::analyze::block::{AnalyzedExpr, BlockId, BlockKind, ColumnRef};
use crate::analyze::expr_children::{Part, parts};
use catalog::SameName;
use sqlparser::ast::{Expr, Ident, NamedWindowExpr, Select, WindowSpec, WindowType};

/// The longest chain of named windows that is followed.
const NAMES_MAX: usize = 16;

impl<'s, 'a> LocalityChecker<'s, 'a> {
    /// True if the PARTITION BY of every window in a block includes the whole key.
    pub(super) fn has_windows_by_key(
        &self,
        id: BlockId,
        expressions: &[&'s AnalyzedExpr<'a>],
        sources: &ShardedSources<'s>,
    ) -> bool {
        let is_windowed =
            |p: &&&AnalyzedExpr<'a>| p.calls.iter().any(|c| self.a.calls[*c].is_windowed);
        let mut windowed = expressions.iter().filter(is_windowed).peekable();
        if sources.is_replicated() || windowed.peek().is_none() {
            return true;
        }
        let BlockKind::Select(select) = self.a.blocks[id].kind else {
            return false;
        };
        windowed.all(|expression| {
            windows(expression.expr).into_iter().all(|window| {
                let by = partition(window, select).unwrap_or_default();
                let columns = by.iter().filter_map(|e| named(expressions, e));
                self.has_key(columns, sources)
            })
        })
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
fn named<'p, 'a>(expressions: &[&'p AnalyzedExpr<'a>], mut e: &Expr) -> Option<&'p ColumnRef<'a>> {
    while let Expr::Nested(inner) = e {
        e = inner;
    }
    let first = match e {
        Expr::Identifier(name) => name,
        Expr::CompoundIdentifier(parts) => parts.first()?,
        _ => return None,
    };
    let mut columns = expressions.iter().flat_map(|p| &p.columns);
    columns.find(|c| c.name.first().is_some_and(|n| std::ptr::eq(*n, first)))
}
