//! Scalar subqueries with aggregates, as in `v > (SELECT AVG(v) FROM t)`, which become constants of the same
//! types.

use crate::analyze::Analysis;
use crate::analyze::block::{AnalyzedExpr, Binding, Block, Body, QueryId};
use crate::args::{Args, ParamRef};
use crate::plan::select::filter::{FilterText, params_where};
use crate::plan::select::partial_aggregation::partial_select::{Aggregate, PartialSelect};
use crate::plan::select::partial_aggregation::planner::PartialPlanner;
use crate::statement_flags::is_word;
use sql::splice::Splices;
use sql::{Op, Token, TokenKind, TokenRange};
use sqlparser::ast::{BinaryOperator, Expr};

/// A planned scalar subquery with aggregates.
#[derive(Debug, Clone)]
pub(super) struct AggregateSubquery {
    /// The subquery's tokens, without the parentheses.
    pub whole: TokenRange,
    /// The subquery's select item.
    item: TokenRange,
    pub part: PartialSelect,
    is_bare: bool,
    is_temporal: bool,
    /// The enclosing condition, and the select items that it refers to.
    around: Vec<TokenRange>,
}

/// A scalar subquery with aggregates, for one execution.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AggregateRoute {
    /// A query that returns one row with the aggregates. An average is a sum and a count.
    pub input: FilterText,
    /// The single value is compared directly, so the constant needs no cast.
    pub is_bare: bool,
    /// The condition has a minus sign before something other than a literal.
    pub may_be_negated: bool,
    /// The value is compared with dates rather than numbers.
    pub is_temporal: bool,
    whole: TokenRange,
    item: TokenRange,
    calls: Vec<Aggregate>,
}

/// Plans subquery `id` of a condition, if a constant of its type is equivalent.
pub(super) fn plan<'a>(
    a: &Analysis<'a>,
    (around, condition): (&Block<'a>, &AnalyzedExpr<'a>),
    id: QueryId,
) -> Option<AggregateSubquery> {
    let query = &a.queries[id];
    let Body::Block(b) = query.body else {
        return None;
    };
    let (block, whole) = (&a.blocks[b], query.tokens?);
    let item = block.value(0).filter(|p| p.queries.is_empty())?;
    let is_one_value = block.items.len() == 1
        && block.group_by.is_empty()
        && block.having.is_empty()
        && query.ctes.is_empty()
        && query.expressions().is_empty()
        && a.is_scalar_subquery(query);
    if !is_one_value || a.local_instances(whole).is_empty() {
        return None;
    }
    let part = PartialPlanner::block(a, b).filter(|p| p.columns.is_empty())?;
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
        is_temporal: compares_dates(a, around, condition)?,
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
    a: &Analysis<'_>,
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
        if expression.has_unresolved || !expression.calls.iter().all(|c| a.calls[*c].is_aggregate())
        {
            return None;
        }
        for column in &expression.columns {
            let table = match column.binding {
                Binding::Instance(i) => a.instances[i].table()?,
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

impl AggregateSubquery {
    /// True if the condition may involve a floating-point number. A server compares a BIGINT with such a
    /// constant as an integer, but with such a subquery as DOUBLE.
    fn may_be_double(&self, args: &Args<'_>) -> bool {
        const TYPES: [&[u8]; 6] = [b"BINARY", b"CHAR", b"DOUBLE", b"FLOAT", b"REAL", b"VARCHAR"];
        let is_around = |at: TokenRange| {
            let mut calls = self.part.calls.iter();
            self.around.iter().any(|expression| expression.holds(at))
                && !self.part.source.holds(at)
                && !calls.any(|c| c.whole.holds(at))
        };
        let is_odd = |(t, at): (&Token, u32)| {
            let is_type = || TYPES.iter().any(|w| is_word(args.text, *t, w));
            let is_literal = matches!(t.kind, TokenKind::Float | TokenKind::Str);
            is_around(TokenRange::new(at, at + 1)) && (is_literal || is_type())
        };
        let is_odd_param = |n: &u16| {
            let param = args.params.get(usize::from(*n));
            !matches!(
                param,
                Some(ParamRef::Int(_) | ParamRef::Decimal(_) | ParamRef::Null)
            )
        };
        !self.is_temporal
            && (args.tokens.iter().zip(0u32..).any(is_odd)
                || params_where(args, is_around).iter().any(is_odd_param))
    }

    /// Routes the subquery; `None` if a constant may compare differently with these values.
    pub(super) fn route(&self, args: &Args<'_>) -> Option<AggregateRoute> {
        let calls = self.part.calls.iter().flat_map(|c| c.on_shards(args));
        let items = Vec::from_iter(calls.map(|(_, call)| call)).join(&b", "[..]);
        let mut input = FilterText::plain([b"SELECT ", &items[..], b" "].concat());
        input.push(&self.part.source.render(args));
        input.push_str(" LIMIT 1");
        (!self.may_be_double(args)).then(|| AggregateRoute {
            input,
            is_bare: self.is_bare,
            may_be_negated: self.around.iter().any(|expression| {
                let tokens = args
                    .tokens
                    .get(expression.start as usize..expression.end as usize);
                let mut pairs = tokens.unwrap_or_default().windows(2);
                pairs.any(|p| p[0].kind == TokenKind::Op(Op::Minus) && !p[1].is_literal())
            }),
            is_temporal: self.is_temporal,
            whole: self.whole,
            item: self.item,
            calls: self.part.calls.clone(),
        })
    }
}

impl AggregateRoute {
    /// Adds the `splices` that replace the subquery. `constants` has one value per column of the input.
    pub fn replace(
        &self,
        args: &Args<'_>,
        constants: &[String],
        splices: &mut Splices,
    ) -> Option<()> {
        let (whole, item) = (self.whole.bytes(args.tokens), self.item.bytes(args.tokens));
        splices.replace(whole.start..item.start, "");
        splices.replace(item.end..whole.end, "");
        let mut constants = constants.iter();
        for call in &self.calls {
            let value = match call.function {
                // The quotient has the average's full precision, including the digits that are not displayed.
                "AVG" => format!("({} / NULLIF({}, 0))", constants.next()?, constants.next()?),
                _ => format!("({})", constants.next()?),
            };
            splices.replace(call.whole.bytes(args.tokens), value);
        }
        Some(())
    }
}
