//! Enumerates the direct children of each kind of expression.
//!
//! Every kind that the parser produces for MySQL's grammar is listed. Any other kind marks the expression as
//! unrecognized: nothing is derived from it, and it is not distributed over shards.

use sql::budget;
use sqlparser::ast::*;

/// A direct child of an expression.
pub(super) enum Part<'a> {
    /// A subexpression.
    Expr(&'a Expr),
    /// A subquery.
    Query(&'a Query),
}

/// Appends the direct children of an expression in text order; returns false if its kind is unrecognized.
pub(super) fn parts<'a>(expr: &'a Expr, out: &mut Vec<Part<'a>>) -> bool {
    budget::spend(2);
    if let Some(only) = only_part(expr) {
        push(only, out);
        return true;
    }
    if let Some((left, right)) = two_parts(expr) {
        push(left, out);
        push(right, out);
        return true;
    }
    match expr {
        Expr::Identifier(_) | Expr::CompoundIdentifier(_) | Expr::Value(_) => {}
        Expr::TypedString(_) | Expr::MatchAgainst { .. } | Expr::Wildcard(_) => {}
        Expr::Exists { subquery, .. } | Expr::Subquery(subquery) => out.push(Part::Query(subquery)),
        Expr::Tuple(list) => push_all(list, out),
        Expr::Function(f) => return function(f, out),
        Expr::Case {
            operand,
            conditions,
            else_result,
            ..
        } => {
            push_some(operand.as_deref(), out);
            for when in conditions {
                push(&when.condition, out);
                push(&when.result, out);
            }
            push_some(else_result.as_deref(), out);
        }
        _ => return several_parts(expr, out),
    }
    true
}

fn only_part(expr: &Expr) -> Option<&Expr> {
    match expr {
        Expr::IsFalse(e) | Expr::IsNotFalse(e) | Expr::IsTrue(e) | Expr::IsNotTrue(e) => Some(e),
        Expr::IsNull(e) | Expr::IsNotNull(e) | Expr::IsUnknown(e) | Expr::IsNotUnknown(e) => {
            Some(e)
        }
        Expr::Nested(e)
        | Expr::UnaryOp { expr: e, .. }
        | Expr::Collate { expr: e, .. }
        | Expr::Extract { expr: e, .. }
        | Expr::Prefixed { value: e, .. }
        | Expr::Interval(Interval { value: e, .. })
        | Expr::Ceil { expr: e, .. }
        | Expr::Floor { expr: e, .. }
        | Expr::Cast {
            expr: e,
            format: None,
            ..
        } => Some(e),
        _ => None,
    }
}

fn two_parts(expr: &Expr) -> Option<(&Expr, &Expr)> {
    match expr {
        Expr::BinaryOp { left, right, .. }
        | Expr::AnyOp { left, right, .. }
        | Expr::AllOp { left, right, .. }
        | Expr::Position {
            expr: left,
            r#in: right,
        }
        | Expr::MemberOf(MemberOf {
            value: left,
            array: right,
        })
        | Expr::RLike {
            expr: left,
            pattern: right,
            ..
        } => Some((left, right)),
        _ => None,
    }
}

fn several_parts<'a>(expression: &'a Expr, out: &mut Vec<Part<'a>>) -> bool {
    match expression {
        Expr::Convert { expr, styles, .. } => {
            push(expr, out);
            push_all(styles, out);
        }
        Expr::Like {
            expr,
            pattern,
            escape_char,
            any: false,
            ..
        } => {
            push(expr, out);
            push(pattern, out);
            push_some(escape_char.as_deref(), out);
        }
        Expr::Between {
            expr, low, high, ..
        } => [expr, low, high].into_iter().for_each(|e| push(e, out)),
        Expr::InList { expr, list, .. } => {
            push(expr, out);
            push_all(list, out);
        }
        Expr::InSubquery { expr, subquery, .. } => {
            push(expr, out);
            out.push(Part::Query(subquery));
        }
        Expr::Rollup(sets) | Expr::Cube(sets) | Expr::GroupingSets(sets) => {
            sets.iter().for_each(|set| push_all(set, out));
        }
        Expr::Substring {
            expr,
            substring_from,
            substring_for,
            ..
        } => {
            push(expr, out);
            push_some(substring_from.as_deref(), out);
            push_some(substring_for.as_deref(), out);
        }
        Expr::Trim {
            expr,
            trim_what,
            trim_characters,
            ..
        } => {
            push_some(trim_what.as_deref(), out);
            push(expr, out);
            push_all(trim_characters.as_deref().unwrap_or_default(), out);
        }
        _ => return false,
    }
    true
}

fn push<'a>(e: &'a Expr, out: &mut Vec<Part<'a>>) {
    out.push(Part::Expr(e));
}

fn push_some<'a>(e: Option<&'a Expr>, out: &mut Vec<Part<'a>>) {
    out.extend(e.map(Part::Expr));
}

fn push_all<'a>(list: &'a [Expr], out: &mut Vec<Part<'a>>) {
    out.extend(list.iter().map(Part::Expr));
}

fn push_order<'a>(list: &'a [OrderByExpr], out: &mut Vec<Part<'a>>) {
    out.extend(list.iter().map(|o| Part::Expr(&o.expr)));
}

fn function<'a>(function: &'a Function, out: &mut Vec<Part<'a>>) -> bool {
    let mut known = matches!(function.parameters, FunctionArguments::None);
    match &function.args {
        FunctionArguments::None => {}
        FunctionArguments::Subquery(q) => out.push(Part::Query(q)),
        FunctionArguments::List(list) => {
            for argument in &list.args {
                match argument {
                    FunctionArg::Unnamed(FunctionArgExpr::Expr(e)) => push(e, out),
                    FunctionArg::Unnamed(FunctionArgExpr::Wildcard) => {}
                    _ => known = false,
                }
            }
            for clause in &list.clauses {
                match clause {
                    FunctionArgumentClause::OrderBy(list) => push_order(list, out),
                    FunctionArgumentClause::Limit(e) => push(e, out),
                    FunctionArgumentClause::Separator(_) => {}
                    FunctionArgumentClause::IgnoreOrRespectNulls(_) => {}
                    _ => known = false,
                }
            }
        }
    }
    push_order(&function.within_group, out);
    known &= function.filter.is_none();
    if let Some(WindowType::WindowSpec(window)) = &function.over {
        window_parts(window, out);
    }
    known
}

/// Appends the expressions of a window specification.
pub(super) fn window_parts<'a>(window: &'a WindowSpec, out: &mut Vec<Part<'a>>) {
    push_all(&window.partition_by, out);
    push_order(&window.order_by, out);
    let Some(frame) = &window.window_frame else {
        return;
    };
    for bound in [Some(&frame.start_bound), frame.end_bound.as_ref()] {
        if let Some(WindowFrameBound::Preceding(Some(e)) | WindowFrameBound::Following(Some(e))) =
            bound
        {
            push(e, out);
        }
    }
}

/// The full-text searches IN BOOLEAN MODE that a condition uses only as a filter, not for their relevance.
pub(super) fn boolean_searches(condition: &Expr) -> Vec<&Expr> {
    let mut out = Vec::new();
    let mut todo = vec![condition];
    while let Some(e) = todo.pop() {
        match e {
            Expr::Nested(e) => todo.push(e),
            Expr::UnaryOp {
                op: UnaryOperator::Not,
                expr,
            } => todo.push(expr),
            Expr::BinaryOp {
                left,
                op: BinaryOperator::And | BinaryOperator::Or,
                right,
            } => {
                todo.push(left);
                todo.push(right);
            }
            Expr::MatchAgainst {
                opt_search_modifier: Some(SearchModifier::InBooleanMode),
                ..
            } => {
                out.push(e);
            }
            _ => {}
        }
    }
    out
}

/// True for a bare column reference.
pub(crate) fn is_name(e: &Expr) -> bool {
    first_identifier(e).is_some()
}

/// The first part of the name that `expr` consists of. Its address identifies the column reference.
pub(super) fn first_identifier(expr: &Expr) -> Option<&Ident> {
    match expr {
        Expr::Nested(inner) => first_identifier(inner),
        Expr::Identifier(name) => Some(name),
        Expr::CompoundIdentifier(parts) => parts.first(),
        _ => None,
    }
}

/// The expression inside any parentheses.
pub(crate) fn unnested(e: &Expr) -> &Expr {
    match e {
        Expr::Nested(inner) => unnested(inner),
        _ => e,
    }
}

/// The unqualified name, if `expr` is a column reference without parentheses.
pub(crate) fn column_of(expr: &Expr) -> Option<&str> {
    match expr {
        Expr::Identifier(name) => Some(&name.value),
        Expr::CompoundIdentifier(parts) => Some(&parts.last()?.value),
        _ => None,
    }
}

/// The name of a function, unless it is qualified or quoted.
pub(crate) fn builtin_name(f: &Function) -> Option<&Ident> {
    let [name] = &f.name.0[..] else { return None };
    name.as_ident().filter(|name| name.quote_style.is_none())
}

/// The arguments of a call, if they are `N` expressions.
pub(crate) fn plain_arguments<const N: usize>(function: &Function) -> Option<[&Expr; N]> {
    let FunctionArguments::List(list) = &function.args else {
        return None;
    };
    let arguments = list.args.iter().map(|argument| match argument {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(e)) => Some(e),
        _ => None,
    });
    arguments.collect::<Option<Vec<_>>>()?.try_into().ok()
}

/// `expr` and all expressions within it, outside subqueries.
pub(crate) fn subexpressions(expr: &Expr) -> Vec<&Expr> {
    let mut out = Vec::new();
    let mut todo = vec![Part::Expr(expr)];
    while let Some(part) = todo.pop() {
        if let Part::Expr(e) = part {
            out.push(e);
            parts(e, &mut todo);
        }
    }
    out
}

/// The operands of a chain of `operator`, in order. Chains can be long, so this does not recurse.
pub(super) fn chain_operands<'e>(expr: &'e Expr, operator: &BinaryOperator) -> Vec<&'e Expr> {
    let mut operands = Vec::new();
    let mut todo = vec![expr];
    while let Some(e) = todo.pop() {
        match e {
            Expr::BinaryOp { left, op, right } if op == operator => {
                todo.extend([&**right, &**left])
            }
            _ => operands.push(e),
        }
    }
    operands
}
