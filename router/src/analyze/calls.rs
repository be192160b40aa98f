//! The function calls of a statement, and whether shards can evaluate them independently.

use crate::analyze::context::PlanContext;
use crate::analyze::unknown_call::needs_no_space;
use crate::parse::functions::{self, NameQuoting, RowScope};
use errors::Obstacle;
use sql::outline::Outline;
use sql::parse::token_at;
use sql::{Op, Token, TokenRange};
use sqlparser::ast::{DuplicateTreatment, Function, FunctionArguments, Ident, ObjectNamePart};

/// The index of a call in its statement.
pub type CallId = usize;

/// A function call.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Call {
    /// The function name as written in the statement.
    pub name: String,
    /// The built-in function; `None` if the name is not known to be one.
    pub function: Option<functions::BuiltIn>,
    /// The call is to a stored function that is treated as a scalar function of its arguments.
    pub is_stored: bool,
    /// The call has arguments.
    pub has_arguments: bool,
    /// The call has DISTINCT.
    pub is_distinct: bool,
    /// The call has an OVER clause.
    pub is_windowed: bool,
    /// The token range from the name to the last parenthesis; `None` if uncertain.
    pub tokens: Option<TokenRange>,
    /// The token range inside the parentheses.
    pub arguments: Option<TokenRange>,
}

impl Call {
    /// Builds a call from its AST node.
    pub(super) fn of(
        call: &Function,
        ctx: PlanContext<'_>,
        tokens: &[Token],
        outline: Option<&Outline<'_>>,
    ) -> Self {
        let parts = crate::analyze::scope::parts(&call.name);
        let function = match parts.as_deref() {
            // With a space before the parenthesis, such a name refers to a stored function.
            Some([name])
                if !ctx.mode.ignore_space
                    && name.quote_style.is_none()
                    && needs_no_space(&name.value)
                    && has_space_after(tokens, name) =>
            {
                None
            }
            Some([name]) => functions::find(
                &name.value,
                NameQuoting::of(name.quote_style.is_some()),
                ctx.flavor,
            ),
            // A name qualified by a database always refers to a stored function.
            _ => None,
        };
        let (has_arguments, distinct) = match &call.args {
            FunctionArguments::None => (false, None),
            FunctionArguments::Subquery(_) => (true, None),
            FunctionArguments::List(l) => (!l.args.is_empty(), l.duplicate_treatment),
        };
        let ranges = outline.and_then(|o| locate_call(call, tokens, o));
        Self {
            name: call.name.to_string(),
            function,
            is_stored: false,
            has_arguments,
            is_distinct: distinct == Some(DuplicateTreatment::Distinct),
            is_windowed: call.over.is_some(),
            tokens: ranges.map(|p| p.0),
            arguments: ranges.and_then(|p| p.1),
        }
    }

    /// The pseudo-call for MATCH ... AGAINST, whose relevance depends on the other rows on the server.
    pub(super) fn full_text() -> Self {
        Self {
            name: "MATCH".to_string(),
            has_arguments: true,
            ..Self::default()
        }
    }

    /// Treats an unknown function as a scalar one. Use only if the statement's stored functions are known to
    /// depend on their arguments alone.
    pub(crate) fn assume_scalar_function(&mut self) {
        if self.function.is_none() && !self.is_full_text() {
            self.function = Some(functions::BuiltIn::scalar());
            self.is_stored = true;
        }
    }

    /// True for the pseudo-call of MATCH ... AGAINST.
    pub(crate) fn is_full_text(&self) -> bool {
        self.function.is_none() && self.name == "MATCH"
    }

    /// True for an aggregate function without OVER.
    pub fn is_aggregate(&self) -> bool {
        !self.is_windowed && self.function.is_some_and(|f| f.kind == RowScope::Aggregate)
    }

    /// True for aggregate and window functions.
    pub(crate) fn combines_rows(&self) -> bool {
        self.is_windowed || self.function.is_some_and(|f| f.kind != RowScope::Row)
    }

    /// True if each shard can evaluate the call independently, provided that its input rows are on one shard.
    pub(super) fn is_shard_independent(&self) -> bool {
        let differs = |f: functions::BuiltIn| f.effects.counter || f.effects.random;
        !self.is_seeded() && self.function.is_some_and(|f| !differs(f))
    }

    /// True for VALUES(), and for a built-in scalar function of its arguments alone.
    pub(super) fn is_row_function_of_upsert(&self) -> bool {
        self.name.eq_ignore_ascii_case("VALUES")
            || self.function == Some(functions::BuiltIn::scalar())
    }

    /// True for RAND with a seed, which yields a sequence that continues from row to row.
    pub(crate) fn is_seeded(&self) -> bool {
        self.has_arguments && self.name.trim_matches('`').eq_ignore_ascii_case("RAND")
    }
}

fn has_space_after(tokens: &[Token], name: &Ident) -> bool {
    let at = token_at(tokens, name.span);
    let pair = at.and_then(|at| Some((tokens.get(at as usize)?, tokens.get(at as usize + 1)?)));
    pair.is_some_and(|(name, next)| name.end != next.start)
}

/// The token ranges of a call and of its arguments.
fn locate_call(
    function: &Function,
    tokens: &[Token],
    outline: &Outline<'_>,
) -> Option<(TokenRange, Option<TokenRange>)> {
    let at = |part: Option<&ObjectNamePart>| match part {
        Some(ObjectNamePart::Identifier(i)) => token_at(tokens, i.span),
        _ => None,
    };
    let first = at(function.name.0.first())?;
    let last = at(function.name.0.last())?;
    let mut arguments = None;
    let mut end = last + 1;
    if outline.is_op(end, Op::LParen) {
        arguments = outline.inside(end);
        end = arguments?.end + 1;
    }
    let words = |at, list: &[&str]| outline.is_word(at, list);
    if !function.within_group.is_empty() {
        let group = words(end, &["WITHIN"]) && words(end + 1, &["GROUP"]);
        end = outline.inside(end + 2).filter(|_| group)?.end + 1;
    }
    if words(end, &["IGNORE", "RESPECT"]) && words(end + 1, &["NULLS"]) {
        end += 2;
    }
    if function.over.is_some() {
        if !words(end, &["OVER"]) {
            return None;
        }
        end = outline.inside(end + 1).map_or(end + 2, |r| r.end + 1);
    }
    Some((TokenRange::new(first, end), arguments))
}

/// The reason why shards cannot evaluate these calls independently; `None` if they can.
pub fn obstacle(calls: &[Call]) -> Option<Obstacle> {
    if calls.iter().any(Call::combines_rows) {
        return Some(Obstacle::Aggregate);
    }
    let counts = |c: &&Call| c.is_seeded() || c.function.is_some_and(|f| f.effects.counter);
    if let Some(c) = calls.iter().find(counts) {
        let function = c.name.clone();
        return Some(Obstacle::Counter { function });
    }
    let unknown = calls.iter().find(|c| c.function.is_none())?;
    let function = unknown.name.clone();
    Some(Obstacle::UnknownFunction { function })
}
