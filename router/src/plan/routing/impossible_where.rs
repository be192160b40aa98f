//! Detects impossible conditions such as `WHERE 1 = 0`, and `LIMIT 0`. One shard can then return the result.

use crate::analyze::Analysis;
use crate::analyze::block::{Block, Body, QueryPosition};
use crate::analyze::condition::source;
use crate::parse::statement_flags::StatementFlags;
use crate::parse::value_source::ValueSource;
use sqlparser::ast::{BinaryOperator, Expr, Value};

/// A constant condition that may exclude all rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ImpossibleCondition {
    /// The literal FALSE.
    Always,
    /// `1 = 0`: impossible if the two values differ.
    IfDifferent(ValueSource, ValueSource),
    /// A bare value: impossible if it is 0.
    IfZero(ValueSource),
    /// A LIMIT: impossible if it is 0.
    IfNoRows(ValueSource),
}

impl ImpossibleCondition {
    /// Collects what may exclude all rows of a statement: its LIMIT, and its conditions if all sharded tables
    /// are in the outermost block.
    pub(crate) fn of(analysis: &Analysis<'_>, flags: StatementFlags) -> Vec<ImpossibleCondition> {
        let whole = analysis
            .queries
            .first()
            .filter(|q| q.position == QueryPosition::Statement);
        let limit_applies =
            analysis.doubt.is_none() && !flags.calc_found_rows && !flags.changes_rows;
        let limit = whole
            .filter(|_| limit_applies)
            .and_then(|q| q.limit.as_ref());
        let limit = limit.and_then(|rows| source(analysis.tokens, rows.expr));
        let outermost = match analysis.queries.first().map(|q| &q.body) {
            None => true,
            Some(body) => matches!(body, Body::Block(0)),
        };
        let inside = |i: &usize| analysis.instances[*i].block == 0;
        let conditions_apply =
            outermost && analysis.doubt.is_none() && analysis.sharded().iter().all(inside);
        let block: Option<&Block<'_>> = analysis.blocks.first().filter(|_| conditions_apply);
        let conditions = block.map_or(&[][..], |b| &b.conditions);
        conditions
            .iter()
            .filter_map(|expression| condition(analysis, expression.expr))
            .chain(limit.map(ImpossibleCondition::IfNoRows))
            .collect()
    }
}

fn condition(analysis: &Analysis<'_>, expr: &Expr) -> Option<ImpossibleCondition> {
    match expr {
        Expr::Nested(e) => condition(analysis, e),
        Expr::Value(v) if matches!(v.value, Value::Boolean(false)) => {
            Some(ImpossibleCondition::Always)
        }
        Expr::Value(_) => source(analysis.tokens, expr).map(ImpossibleCondition::IfZero),
        Expr::BinaryOp {
            left,
            op: BinaryOperator::Eq,
            right,
        } => {
            let left = source(analysis.tokens, left)?;
            let right = source(analysis.tokens, right)?;
            Some(ImpossibleCondition::IfDifferent(left, right))
        }
        _ => None,
    }
}
