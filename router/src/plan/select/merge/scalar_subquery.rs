//! Scalar subqueries that are evaluated first, as in `v > (SELECT AVG(v) FROM t)`. The shards send their
//! aggregates, constants of the same types replace the subquery, and the resulting statement is planned
//! normally.

use super::partial_aggregation::partial_select::{Aggregate, PartialSelect, params_where};
use super::planner::MergePlanner;
use crate::analyze::Analysis;
use crate::analyze::block::{AnalyzedExpr, Binding, Block, Body, QueryId};
use crate::args::{Args, ParamRef};
use crate::plan::Planner;
use crate::plan::query_plan::{KeyedTable, RouteContext, Shards};
use crate::plan::select::gather::NO_LIMIT;
use crate::statement_flags::{StatementFlags, is_word};
use sql::splice::{Splices, excerpt};
use sql::{Op, Token, TokenKind, TokenRange};
use sqlparser::ast::{BinaryOperator, Expr};

/// The scalar subqueries of a statement that are evaluated first.
#[derive(Debug, Clone)]
pub struct ScalarSubqueries(Vec<Subquery>);

#[derive(Debug, Clone)]
struct Subquery {
    /// The subquery's tokens, without the parentheses.
    whole: TokenRange,
    /// The subquery's select item.
    item: TokenRange,
    part: PartialSelect,
    keyed: KeyedTable,
    is_bare: bool,
    is_temporal: bool,
    /// The enclosing condition, and the select items that it refers to.
    around: Vec<TokenRange>,
}

/// The scalar subqueries with the values of one execution.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ResolveRoute {
    /// All shards that compute aggregates.
    pub shards: Shards,
    /// The subqueries, in text order.
    pub subqueries: Vec<SubqueryRoute>,
    /// The indexes of the client's parameters that remain in the statement.
    pub params: Vec<u16>,
}

/// The query that the shards run for one scalar subquery.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SubqueryRoute {
    /// The shards that hold the subquery's rows.
    pub shards: Shards,
    /// A query that returns one row with two columns per function: the value, for its type, and the value as
    /// a string.
    pub select: Vec<u8>,
    /// The indexes of the client's parameters that appear in `select`.
    pub params: Vec<u16>,
    /// The aggregate functions: SUM, COUNT, MIN or MAX.
    pub functions: Vec<&'static str>,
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

impl Planner<'_> {
    /// Finds the subqueries in conditions whose values can be replaced with equivalent constants.
    pub(in crate::plan) fn resolve(self, a: &Analysis<'_>) -> Option<ScalarSubqueries> {
        let flags = self.flags;
        let has_effects = flags.stored_code || flags.named_locks || flags.server_specific;
        if self.needs_session() || has_effects || !MergePlanner::are_blocks_supported(a) {
            return None;
        }
        let mut all = Vec::new();
        for block in &a.blocks {
            for condition in block.conditions.iter().chain(&block.having) {
                let found = condition.queries.iter();
                all.extend(found.filter_map(|q| subquery(a, (block, condition), *q)));
            }
        }
        all.retain(|s| self.can_combine(&s.part));
        all.sort_by_key(|s| s.whole.start);
        (!all.is_empty() && self.reads_clock_once(&all)).then_some(ScalarSubqueries(all))
    }

    /// False if both the subqueries and the rest of the statement read the clock: they would see different
    /// times.
    fn reads_clock_once(self, resolved: &[Subquery]) -> bool {
        let has_clock = |is_asked: bool| {
            let is_in_source = |at: u32| {
                let at = TokenRange::new(at, at + 1);
                resolved.iter().any(|s| {
                    s.part.source.holds(at) || s.part.calls.iter().any(|c| c.whole.holds(at))
                })
            };
            let tokens = self.tokens.iter().zip(0u32..);
            let tokens = tokens.filter(|(_, at)| is_in_source(*at) == is_asked);
            let tokens: Vec<Token> = tokens.map(|(t, _)| *t).collect();
            StatementFlags::of(self.text, &tokens).clock
        };
        !self.flags.clock || !has_clock(true) || !has_clock(false)
    }
}

fn subquery<'a>(
    a: &Analysis<'a>,
    (around, condition): (&Block<'a>, &AnalyzedExpr<'a>),
    id: QueryId,
) -> Option<Subquery> {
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
    // A result column takes its name and type from its text.
    let mut items = a.blocks.iter().flat_map(|b| &b.items);
    if !is_one_value || items.any(|i| i.tokens.is_none_or(|t| t.holds(whole))) {
        return None;
    }
    let part = MergePlanner::of_block(a, b)?.inner_part()?;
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
    Some(Subquery {
        around: expressions.map(|p| p.tokens).collect::<Option<_>>()?,
        whole,
        item,
        keyed: KeyedTable::of(a, part.instance)?,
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

impl ScalarSubqueries {
    /// Routes the subqueries with the values of one execution; `None` if they or the session rule it out.
    pub(in crate::plan) fn route(&self, cx: &RouteContext<'_>) -> Option<ResolveRoute> {
        let args = &cx.args;
        let is_inexact = self.0.iter().any(|s| s.may_be_double(args));
        if cx.session.cursor || cx.session.locked_tables || is_inexact {
            return None;
        }
        let subqueries: Vec<SubqueryRoute> = self.0.iter().map(|s| s.route(args)).collect();
        let mut shards: Shards = subqueries.iter().flat_map(|s| s.shards.clone()).collect();
        shards.sort_unstable();
        shards.dedup();
        Some(ResolveRoute {
            shards,
            subqueries,
            params: params_where(args, |at| !self.0.iter().any(|s| s.part.source.holds(at))),
        })
    }
}

impl Subquery {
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

    fn route(&self, args: &Args<'_>) -> SubqueryRoute {
        let calls = self.part.calls.iter().flat_map(|c| c.on_shards(args));
        let twice = |(function, call): (_, Vec<u8>)| {
            (function, [&call[..], b", CONCAT(", &call, b")"].concat())
        };
        let (functions, items): (Vec<_>, Vec<_>) = calls.map(twice).unzip();
        let (items, source) = (
            items.join(&b", "[..]),
            excerpt(args.text, args.tokens, self.part.source),
        );
        SubqueryRoute {
            shards: self.keyed.at_least_one(args),
            select: [
                b"SELECT ",
                &items[..],
                b" ",
                &source,
                b" ",
                NO_LIMIT.as_bytes(),
            ]
            .concat(),
            params: params_where(args, |at| self.part.source.holds(at)),
            functions,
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
        }
    }
}

impl ResolveRoute {
    /// The client's text with the subqueries replaced. `constants` has one value per function of each
    /// subquery, in order.
    pub fn text(&self, args: &Args<'_>, constants: &[String]) -> Option<Vec<u8>> {
        let (mut splices, mut constants) = (Splices::default(), constants.iter());
        for subquery in &self.subqueries {
            let (whole, item) = (
                subquery.whole.bytes(args.tokens),
                subquery.item.bytes(args.tokens),
            );
            // Half of a versioned comment would remain.
            if matches!(
                excerpt(args.text, args.tokens, subquery.whole),
                std::borrow::Cow::Owned(_)
            ) {
                return None;
            }
            splices.replace(whole.start..item.start, "");
            splices.replace(item.end..whole.end, "");
            for call in &subquery.calls {
                let value = match call.function {
                    // The quotient has the average's full precision, including the digits that are not
                    // displayed.
                    "AVG" => format!("({} / NULLIF({}, 0))", constants.next()?, constants.next()?),
                    _ => format!("({})", constants.next()?),
                };
                splices.replace(call.whole.bytes(args.tokens), value);
            }
        }
        Some(splices.apply(args.text))
    }
}
