//! Renders pushed-down predicates: conditions of a statement, rewritten to apply to one table, so that a
//! gather fetches fewer rows.

use crate::analyze::predicate_pushdown::{ComparedKind, PushdownPredicate};
use crate::bind::args::{Args, ParamRef, StringEncoding};
use crate::parse::value_source::ValueSource;
use crate::plan::select::sql_template::{Piece, SqlTemplate};
use catalog::temporal::DateTime;
use sql::ident::quote_name;
use sql::splice::excerpt;
use sql::{TokenKind, TokenRange};

/// A predicate or another piece of SQL, rendered for one execution.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FilterText {
    /// The SQL, in the client's character set.
    pub text: Vec<u8>,
    /// The statement's parameter indexes for the placeholders in `text`, in order.
    pub params: Vec<u16>,
}

impl FilterText {
    /// A predicate without parameters.
    pub(crate) fn plain(text: impl Into<Vec<u8>>) -> Self {
        Self {
            text: text.into(),
            params: Vec::new(),
        }
    }

    /// Appends SQL without parameters.
    pub(crate) fn push_str(&mut self, text: &str) {
        self.text.extend_from_slice(text.as_bytes());
    }

    /// Appends SQL and its parameters.
    pub(crate) fn push(&mut self, other: &Self) {
        self.text.extend_from_slice(&other.text);
        self.params.extend_from_slice(&other.params);
    }

    /// Appends clauses of the statement, each on a line of its own.
    pub(crate) fn push_clauses(
        &mut self,
        from: TokenRange,
        conditions: Option<TokenRange>,
        args: &Args<'_>,
    ) {
        for tokens in [from].into_iter().chain(conditions) {
            self.push(&Self::part(tokens, args));
            self.push_str("\n");
        }
    }

    /// Renders a predicate with the values of an execution, if it raises no warnings and means the same in
    /// every session.
    pub(crate) fn of(predicate: &PushdownPredicate, args: &Args<'_>) -> Option<Self> {
        let out = Self::with_names(predicate.tokens, &predicate.columns, args);
        // The text is sent as UTF-8, regardless of the client's character set.
        (is_usable(predicate, args) && args.strings.preserves_text(&out.text)).then_some(out)
    }

    /// Renders a predicate that a shard can evaluate under the session's settings.
    pub(crate) fn in_session(predicate: &PushdownPredicate, args: &Args<'_>) -> Option<Self> {
        let out = Self::with_names(predicate.tokens, &predicate.columns, args);
        let is_preserved = |n: &u16| match args.params.get(usize::from(*n)) {
            Some(ParamRef::Bytes(text)) => args.strings.preserves_text(text),
            Some(ParamRef::Opaque) | None => args.strings != StringEncoding::Other,
            Some(_) => true,
        };
        let is_same = args.strings.preserves_text(&out.text) && out.params.iter().all(is_preserved);
        (predicate.is_row_local && is_same).then_some(out)
    }

    /// A verbatim excerpt of the statement.
    pub(crate) fn part(tokens: TokenRange, args: &Args<'_>) -> Self {
        Self::with_names(tokens, &[], args)
    }

    /// A condition with its column names unqualified, since they are resolved against one table only.
    fn with_names(tokens: TokenRange, columns: &[(TokenRange, String)], args: &Args<'_>) -> Self {
        let mut out = Self::plain("");
        let mut at = tokens.start;
        for (place, name) in columns {
            out.excerpt(TokenRange::new(at, place.start), args);
            out.push_str(&format!(" {} ", quote_name(name)));
            at = place.end;
        }
        out.excerpt(TokenRange::new(at, tokens.end), args);
        out.params = params_where(args, |at| tokens.holds(at));
        out
    }

    /// Renders `column = value` for a literal or parameter of the statement.
    pub(crate) fn equal(
        column: &str,
        source: ValueSource,
        tokens: TokenRange,
        kind: ComparedKind,
        args: &Args<'_>,
    ) -> Option<Self> {
        let mut out = Self::plain(quote_name(column) + " = ");
        out.excerpt(tokens, args);
        if let ValueSource::Param(n) = source {
            out.params.push(n);
        }
        (fits(source, kind, args) && args.strings.preserves_text(&out.text)).then_some(out)
    }

    /// Joins predicates with `operator`; `None` if `all` is empty.
    pub(crate) fn joined(mut all: Vec<Self>, operator: &str) -> Option<Self> {
        if all.len() < 2 {
            return all.pop();
        }
        let texts = all.iter().map(|f| [b"(", &f.text[..], b")"].concat());
        Some(Self {
            text: texts.collect::<Vec<_>>().join(operator.as_bytes()),
            params: all.into_iter().flat_map(|f| f.params).collect(),
        })
    }

    /// The complement: true for all rows that this predicate does not select.
    pub(crate) fn not_true(&self) -> Self {
        Self {
            text: [b"(", &self.text[..], b") IS NOT TRUE"].concat(),
            params: self.params.clone(),
        }
    }

    fn excerpt(&mut self, range: TokenRange, args: &Args<'_>) {
        if !range.is_empty() {
            let part = excerpt(args.text, args.tokens, range);
            self.text.extend_from_slice(&part);
        }
    }
}

/// True if every value in the predicate has the type that it is compared with.
fn is_usable(predicate: &PushdownPredicate, args: &Args<'_>) -> bool {
    let values = predicate.values.as_ref();
    values.is_some_and(|all| all.iter().all(|(source, kind)| fits(*source, *kind, args)))
}

fn fits(source: ValueSource, kind: ComparedKind, args: &Args<'_>) -> bool {
    match source {
        ValueSource::Null => true,
        ValueSource::Database | ValueSource::Decoded(_) | ValueSource::Clock(_) => false,
        ValueSource::Param(n) => match (args.params.get(usize::from(n)), kind) {
            (Some(ParamRef::Null), _) => true,
            (Some(ParamRef::Int(_) | ParamRef::Double(_)), ComparedKind::Number) => true,
            (Some(ParamRef::Bytes(b)), ComparedKind::Text) => args.strings.preserves_text(b),
            (Some(ParamRef::Bytes(b)), ComparedKind::DateTime) => is_datetime(b),
            (Some(ParamRef::DateTime(Some(_))), ComparedKind::DateTime) => true,
            _ => false,
        },
        ValueSource::Literal { token, .. } => {
            let Some(token) = args.tokens.get(token as usize) else {
                return false;
            };
            match (token.kind, kind) {
                (TokenKind::Int | TokenKind::Decimal | TokenKind::Float, ComparedKind::Number) => {
                    true
                }
                (TokenKind::Str, ComparedKind::Text) => true,
                (TokenKind::Str, ComparedKind::DateTime) => {
                    let raw = args.text.get(token.range()).unwrap_or_default();
                    let inside = raw.get(1..raw.len().saturating_sub(1));
                    inside.is_some_and(is_datetime)
                }
                _ => false,
            }
        }
    }
}

pub(crate) fn is_datetime(text: &[u8]) -> bool {
    std::str::from_utf8(text).is_ok_and(|t| DateTime::parse(t).is_some())
}

/// The indexes of the parameters whose token positions satisfy `is_wanted`.
pub(super) fn params_where(args: &Args<'_>, is_wanted: impl Fn(TokenRange) -> bool) -> Vec<u16> {
    let params = args.tokens.iter().zip(0u32..);
    let params = params
        .filter(|(t, _)| t.kind == TokenKind::Param)
        .zip(0..=u16::MAX);
    let wanted = params.filter(|((_, at), _)| is_wanted(TokenRange::new(*at, at + 1)));
    wanted.map(|(_, n)| n).collect()
}

impl SqlTemplate {
    /// Renders the SQL with the literals and parameters of one execution.
    pub(crate) fn render(&self, args: &Args<'_>) -> FilterText {
        let mut out = FilterText::plain("");
        for piece in &self.0 {
            match piece {
                Piece::Text(text) => out.push_str(text),
                Piece::Excerpt(tokens) => out.push(&FilterText::part(*tokens, args)),
            }
        }
        out
    }
}
