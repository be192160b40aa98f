//! Subqueries that are resolved first: `v > (SELECT AVG(v) FROM t)`. Shards send their aggregates, constants
//! of the same types take the place of the subquery, and what is left is planned like any statement.

use super::find::Finder;
use super::partial::part::{Aggregate, Part, params_where};
use crate::analyze::Analysis;
use crate::analyze::block::{Block, Body, Meaning, Piece, QueryId};
use crate::args::{Args, ParamRef};
use crate::plan::Read;
use crate::plan::forward::{Keyed, RouteContext, Shards};
use crate::plan::gather::NO_LIMIT;
use crate::traits::{Traits, is_word};
use sql::splice::{Splices, excerpt};
use sql::{Op, Token, TokenKind, TokenRange};
use sqlparser::ast::{BinaryOperator, Expr};

/// The subqueries of a statement that are resolved first.
#[derive(Debug, Clone)]
pub struct Subqueries(Vec<Subquery>);

#[derive(Debug, Clone)]
struct Subquery {
    /// Where it stands, without its parentheses.
    whole: TokenRange,
    /// What it selects.
    item: TokenRange,
    part: Part,
    keyed: Keyed,
    is_bare: bool,
    of_moments: bool,
    /// Its condition, and the items that this names.
    around: Vec<TokenRange>,
}

/// The same for one execution.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ResolveRoute {
    /// All shards that are asked for aggregates.
    pub shards: Shards,
    /// What is asked, in the order of the text.
    pub subqueries: Vec<SubqueryRoute>,
    /// Numbers of the client's parameters that stay in the statement.
    pub params: Vec<u16>,
}

/// What shards are asked for one subquery.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SubqueryRoute {
    /// Where its rows are.
    pub shards: Shards,
    /// Gives one row, with two columns for each function: its value, which shows the type, and that as a
    /// text.
    pub select: Vec<u8>,
    /// Numbers of the client's parameters in it.
    pub params: Vec<u16>,
    /// SUM, COUNT, MIN or MAX.
    pub functions: Vec<&'static str>,
    /// Its one value is compared as it is: no type has to be said.
    pub is_bare: bool,
    /// A minus sign stands in front of something in its condition that is no number.
    pub may_be_negated: bool,
    /// It is compared with dates, not with numbers.
    pub of_moments: bool,
    whole: TokenRange,
    item: TokenRange,
    calls: Vec<Aggregate>,
}

impl Read<'_> {
    /// The subqueries in conditions whose values can be written as constants that mean the same.
    pub(in crate::plan) fn resolve(self, a: &Analysis<'_>) -> Option<Subqueries> {
        let traits = self.traits;
        let has_effects = traits.stored_code || traits.named_locks || traits.of_server;
        if self.needs_session() || has_effects || !Finder::knows_all_blocks(a) {
            return None;
        }
        let mut all = Vec::new();
        for block in &a.blocks {
            for condition in block.conditions.iter().chain(&block.having) {
                let found = condition.queries.iter();
                all.extend(found.filter_map(|q| subquery(a, (block, condition), *q)));
            }
        }
        all.retain(|s| self.adds_up(&s.part));
        all.sort_by_key(|s| s.whole.start);
        (!all.is_empty() && self.has_one_time(&all)).then_some(Subqueries(all))
    }

    /// False if both the subqueries and what is left ask for the time: they would get two.
    fn has_one_time(self, resolved: &[Subquery]) -> bool {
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
            Traits::of(self.text, &tokens).clock
        };
        !self.traits.clock || !has_clock(true) || !has_clock(false)
    }
}

fn subquery<'a>(
    a: &Analysis<'a>,
    (around, condition): (&Block<'a>, &Piece<'a>),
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
        && query.pieces().is_empty()
        && a.is_value(query);
    // A column is named after its text, and typed by it.
    let mut items = a.blocks.iter().flat_map(|b| &b.items);
    if !is_one_value || items.any(|i| i.tokens.is_none_or(|t| t.holds(whole))) {
        return None;
    }
    let part = Finder::of_block(a, b)?.inner_part()?;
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
    let named = condition.columns.iter().filter_map(|c| match c.meaning {
        Meaning::Item(n) => around.value(n),
        _ => None,
    });
    let pieces = [condition].into_iter().chain(named);
    Some(Subquery {
        around: pieces.map(|p| p.tokens).collect::<Option<_>>()?,
        whole,
        item,
        keyed: Keyed::of(a, part.instance)?,
        is_bare: !part.has_average() && is_of_part(item) && compares_subquery(condition),
        of_moments: compares_moments(a, around, condition)?,
        part,
    })
}

/// True for a comparison with a subquery on one side, and none inside of the other.
fn compares_subquery(condition: &Piece<'_>) -> bool {
    use BinaryOperator::{Eq, Gt, GtEq, Lt, LtEq, NotEq, Spaceship};
    let Expr::BinaryOp { left, op, right } = condition.expr else {
        return false;
    };
    let is_subquery = |e: &Expr| matches!(e, Expr::Subquery(_));
    matches!(op, Eq | NotEq | Lt | LtEq | Gt | GtEq | Spaceship)
        && condition.queries.len() == 1
        && (is_subquery(left) || is_subquery(right))
}

/// Whether a condition is about dates or about numbers; `None` if about anything else, which may convert a
/// constant otherwise than a subquery.
fn compares_moments(a: &Analysis<'_>, block: &Block<'_>, condition: &Piece<'_>) -> Option<bool> {
    let mut pieces = vec![condition];
    for column in &condition.columns {
        if let Meaning::Item(n) = column.meaning {
            pieces.push(block.value(n)?);
        }
    }
    let mut found = None;
    for (n, piece) in pieces.into_iter().enumerate() {
        if piece.has_unresolved || !piece.calls.iter().all(|c| a.calls[*c].is_aggregate()) {
            return None;
        }
        for column in &piece.columns {
            let table = match column.meaning {
                Meaning::Instance(i) => a.instances[i].table()?,
                Meaning::Item(_) if n == 0 => continue,
                _ => return None,
            };
            let is_moment = match table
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
            if *found.get_or_insert(is_moment) != is_moment {
                return None;
            }
        }
    }
    Some(found.unwrap_or(false))
}

impl Subqueries {
    /// For an execution.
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
    /// True if a floating-point number may come of its condition. A server compares a BIGINT with such a
    /// constant as whole numbers, and with such a subquery as DOUBLE.
    fn may_be_double(&self, args: &Args<'_>) -> bool {
        const TYPES: [&[u8]; 6] = [b"BINARY", b"CHAR", b"DOUBLE", b"FLOAT", b"REAL", b"VARCHAR"];
        let is_around = |at: TokenRange| {
            let mut calls = self.part.calls.iter();
            self.around.iter().any(|piece| piece.holds(at))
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
        !self.of_moments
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
            may_be_negated: self.around.iter().any(|piece| {
                let tokens = args.tokens.get(piece.start as usize..piece.end as usize);
                let mut pairs = tokens.unwrap_or_default().windows(2);
                pairs.any(|p| p[0].kind == TokenKind::Op(Op::Minus) && !p[1].is_literal())
            }),
            of_moments: self.of_moments,
            whole: self.whole,
            item: self.item,
            calls: self.part.calls.clone(),
        }
    }
}

impl ResolveRoute {
    /// The client's text with constants: one for each function of each subquery, in their order.
    pub fn text(&self, args: &Args<'_>, constants: &[String]) -> Option<Vec<u8>> {
        let (mut splices, mut constants) = (Splices::default(), constants.iter());
        for subquery in &self.subqueries {
            let (whole, item) = (
                subquery.whole.bytes(args.tokens),
                subquery.item.bytes(args.tokens),
            );
            // Half of a comment for certain versions would be left.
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
                    // The quotient has the digits of the average, also those that it does not show.
                    "AVG" => format!("({} / NULLIF({}, 0))", constants.next()?, constants.next()?),
                    _ => format!("({})", constants.next()?),
                };
                splices.replace(call.whole.bytes(args.tokens), value);
            }
        }
        Some(splices.apply(args.text))
    }
}
