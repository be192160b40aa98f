//! Binds subqueries that run first, and replaces them by their results.

use crate::analyze::semi_join::JoinKeyType;
use crate::analyze::subquery_join::SubqueryForm;
use crate::bind::args::{Args, ParamRef};
use crate::bind::context::RouteContext;
use crate::bind::explain::{Explanation, SHOWN_LIMIT};
use crate::bind::filter::{FilterText, params_where};
use crate::bind::key_set::KeySet;
use crate::bind::node::{Child, Node, Properties, Steps};
use crate::parse::tokens::is_any_word;
use crate::plan::Shards;
use crate::plan::select::partial_aggregation::Aggregate;
use crate::plan::select::strategy::Strategy;
use crate::plan::select::subquery::aggregate::AggregateSubquery;
use crate::plan::select::subquery::key_list::KeyListSubquery;
use crate::plan::select::subquery::{Subqueries, Subquery};
use catalog::ShardId;
use sql::splice::{Splices, without_version_delimiters};
use sql::{Op, Token, TokenKind, TokenRange};
use std::borrow::Cow;

/// The subqueries that run first, with the values of one execution.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SubqueriesRoute {
    /// All shards that the statement may read.
    pub shards: Shards,
    /// The subqueries that become typed constants.
    pub aggregates: Vec<AggregateRoute>,
    /// The subqueries that become lists of keys.
    pub key_lists: Vec<KeyListRoute>,
    /// The indexes of the client's parameters that remain in the statement.
    pub params: Vec<u16>,
}

impl Subqueries {
    /// Routes the subqueries with the values of one execution; `None` if they rule it out.
    pub(super) fn route(
        &self,
        cx: &RouteContext<'_>,
        shards: &[ShardId],
    ) -> Option<SubqueriesRoute> {
        let args = &cx.args;
        // Half of a versioned comment could remain.
        let plain = without_version_delimiters(args.text, args.tokens);
        let is_cut = |s: &Subquery| {
            plain.get(s.tokens().bytes(args.tokens)) != args.text.get(s.tokens().bytes(args.tokens))
        };
        if matches!(plain, Cow::Owned(_)) && self.0.iter().any(is_cut) {
            return None;
        }
        let mut route = SubqueriesRoute {
            shards: shards.into(),
            aggregates: Vec::new(),
            key_lists: Vec::new(),
            params: params_where(args, |at| !self.0.iter().any(|s| s.takes(at))),
        };
        for subquery in &self.0 {
            match subquery {
                Subquery::Aggregate(s) => route.aggregates.push(s.route(args)?),
                Subquery::KeyList(s) => route.key_lists.push(s.route(args)?),
            }
        }
        Some(route)
    }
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
    pub(crate) whole: TokenRange,
    item: TokenRange,
    pub(crate) calls: Vec<Aggregate>,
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
            let is_type = || is_any_word(args.text, *t, &TYPES);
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
    fn route(&self, args: &Args<'_>) -> Option<AggregateRoute> {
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
        let whole = self.whole.bytes(args.tokens);
        let item = self.item.bytes(args.tokens);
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

/// A subquery whose keys replace it, for one execution.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyListRoute {
    /// The type of the keys.
    pub kind: JoinKeyType,
    select: FilterText,
    condition: TokenRange,
    column: TokenRange,
    pub(crate) form: SubqueryForm,
    pub(crate) is_negated: bool,
}

impl KeyListSubquery {
    /// Routes the subquery; `None` if it has LIMIT 0.
    fn route(&self, args: &Args<'_>) -> Option<KeyListRoute> {
        let has_rows = self.limit.is_none_or(|limit| args.count(limit) > Some(0));
        has_rows.then(|| KeyListRoute {
            kind: self.kind,
            select: self.select.render(args),
            condition: self.condition,
            column: self.column,
            form: self.form,
            is_negated: self.is_negated,
        })
    }
}

impl KeyListRoute {
    /// The query for the keys, and how many it may return. It returns one more if there are too many.
    pub fn input(&self, keys_max: usize) -> (FilterText, usize) {
        let max = if self.form == SubqueryForm::Scalar {
            1
        } else {
            keys_max
        };
        let mut sql = self.select.clone();
        sql.push_str(&format!(" LIMIT {}", max.saturating_add(1)));
        (sql, max)
    }

    /// Adds the splice that replaces the condition. `has_null` means that the subquery also returned NULL.
    pub fn replace(&self, args: &Args<'_>, keys: &KeySet, has_null: bool, splices: &mut Splices) {
        let column = FilterText::part(self.column, args).text;
        let with_list = |list: String, tail: &str| {
            [
                b" (",
                &column[..],
                format!(" IN ({list})){tail} ").as_bytes(),
            ]
            .concat()
        };
        let condition = match (keys.padded_list(), self.form, self.is_negated) {
            (Some(list), _, false) => with_list(list, ""),
            (None, _, false) => b" FALSE ".to_vec(),
            // NOT IN is unknown for a NULL on either side, unless the subquery has no rows.
            (_, SubqueryForm::In, true) if has_null => b" FALSE ".to_vec(),
            (Some(list), SubqueryForm::In, true) => with_list(list, " IS FALSE"),
            (Some(list), _, true) => with_list(list, " IS NOT TRUE"),
            (None, _, true) => b" TRUE ".to_vec(),
        };
        splices.replace(self.condition.bytes(args.tokens), condition);
    }
}

impl Node for SubqueriesRoute {
    fn properties(&self) -> Properties<'_> {
        Properties {
            name: "subqueries first",
            shards: &self.shards,
            strategy: Some(Strategy::Subqueries),
            needs_read_views: true,
            needs_validation: true,
            steps: Steps::ViewTables,
            ..Properties::default()
        }
    }

    fn describe(&self, out: &mut Explanation<'_>) {
        let then = "replan the statement with the subquery results as constants";
        out.put("then", then);
    }

    fn children(&self) -> Vec<Child<'_>> {
        let aggregates = self.aggregates.iter().map(|s| s.input.clone());
        let key_lists = self.key_lists.iter().map(|s| s.input(SHOWN_LIMIT).0);
        let all = aggregates.chain(key_lists);
        all.map(|sql| Child::Input("subquery", sql)).collect()
    }
}
