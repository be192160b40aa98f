//! Scalar subqueries with aggregates, as in `v > (SELECT AVG(v) FROM t)`, which become constants of the same
//! types.

use crate::analyze::Analysis;
use crate::analyze::block::{AnalyzedExpr, Binding, Block, Body, QueryId};
use crate::plan::select::partial_aggregation::PartialSelect;
use crate::plan::select::partial_aggregation::planner::PartialPlanner;
use sql::TokenRange;
use sqlparser::ast::{BinaryOperator, Expr};

/// A planned scalar subquery with aggregates.
#[derive(Debug, Clone)]
pub(crate) struct AggregateSubquery {
    /// The subquery's tokens, without the parentheses.
    pub whole: TokenRange,
    /// The subquery's select item.
    pub(crate) item: TokenRange,
    pub part: PartialSelect,
    pub(crate) is_bare: bool,
    pub(crate) is_temporal: bool,
    /// The enclosing condition, and the select items that it refers to.
    pub(crate) around: Vec<TokenRange>,
}

/// Plans subquery `id` of a condition, if a constant of its type is equivalent.
pub(super) fn plan<'a>(
    analysis: &Analysis<'a>,
    around: &Block<'a>,
    condition: &AnalyzedExpr<'a>,
    id: QueryId,
) -> Option<AggregateSubquery> {
    let query = &analysis.queries[id];
    let Body::Block(b) = query.body else {
        return None;
    };
    let block = &analysis.blocks[b];
    let whole = query.tokens?;
    let item = block.value(0).filter(|p| p.queries.is_empty())?;
    let is_one_value = block.items.len() == 1
        && block.group_by.is_empty()
        && block.having.is_empty()
        && query.ctes.is_empty()
        && query.expressions().is_empty()
        && analysis.is_scalar_subquery(query);
    if !is_one_value || analysis.local_instances(whole).is_empty() {
        return None;
    }
    let part = PartialPlanner::block(analysis, b).filter(|p| p.columns.is_empty())?;
    let is_of_bits = part.calls.iter().any(|c| c.function.starts_with("BIT"));
    let is_of_part = |t: TokenRange| part.calls.iter().any(|c| c.whole.holds(t));
    if is_of_bits
        || !item
            .columns
            .iter()
            .all(|c| c.tokens.is_some_and(is_of_part))
    {
        return None;
    }
    let item = item.tokens?;
    let named = condition.columns.iter().filter_map(|c| match c.binding {
        Binding::Item(n) => around.value(n),
        _ => None,
    });
    let expressions = [condition].into_iter().chain(named);
    Some(AggregateSubquery {
        around: expressions.map(|p| p.tokens).collect::<Option<_>>()?,
        whole,
        item,
        is_bare: !part.has_average() && is_of_part(item) && compares_subquery(condition),
        is_temporal: compares_dates(analysis, around, condition)?,
        part,
    })
}

/// True for a comparison with a subquery on one side and none within the other.
fn compares_subquery(condition: &AnalyzedExpr<'_>) -> bool {
    use BinaryOperator::{Eq, Gt, GtEq, Lt, LtEq, NotEq, Spaceship};
    let Expr::BinaryOp { left, op, right } = condition.expr else {
        return false;
    };
    let is_subquery = |e: &Expr| matches!(e, Expr::Subquery(_));
    matches!(op, Eq | NotEq | Lt | LtEq | Gt | GtEq | Spaceship)
        && condition.queries.len() == 1
        && (is_subquery(left) || is_subquery(right))
}

/// True if a condition compares dates, false if numbers. `None` for other types, which may convert a constant
/// differently from a subquery.
fn compares_dates(
    analysis: &Analysis<'_>,
    block: &Block<'_>,
    condition: &AnalyzedExpr<'_>,
) -> Option<bool> {
    let mut expressions = vec![condition];
    for column in &condition.columns {
        if let Binding::Item(n) = column.binding {
            expressions.push(block.value(n)?);
        }
    }
    let mut found = None;
    for (n, expression) in expressions.into_iter().enumerate() {
        if expression.has_unresolved
            || !expression
                .calls
                .iter()
                .all(|c| analysis.calls[*c].is_aggregate())
        {
            return None;
        }
        for column in &expression.columns {
            let table = match column.binding {
                Binding::Instance(i) => analysis.instances[i].table()?,
                Binding::Item(_) if n == 0 => continue,
                _ => return None,
            };
            let is_datetime = match table
                .definition
                .column(&column.name.last()?.value)?
                .base_type()
            {
                "tinyint" | "smallint" | "mediumint" | "int" | "bigint" | "decimal" | "double" => {
                    false
                }
                "date" | "datetime" => true,
                _ => return None,
            };
            if *found.get_or_insert(is_datetime) != is_datetime {
                return None;
            }
        }
    }
    Some(found.unwrap_or(false))
}
