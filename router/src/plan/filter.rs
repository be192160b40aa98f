//! Which rows of a table are worth copying: conditions of the statement, put in front of its table alone.

use crate::analyze::restriction::{ComparedKind, Restriction};
use crate::args::{Args, ParamRef, Source, Strings};
use catalog::temporal::DateTime;
use sql::ident::quote_name;
use sql::splice::excerpt;
use sql::{TokenKind, TokenRange};

/// Conditions on a table for one execution.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FilterText {
    /// What stands behind WHERE, in the client's bytes.
    pub text: Vec<u8>,
    /// Numbers of the parameters in it, in its order.
    pub params: Vec<u16>,
}

impl FilterText {
    /// One without parameters.
    pub(super) fn plain(text: impl Into<Vec<u8>>) -> Self {
        Self {
            text: text.into(),
            params: Vec::new(),
        }
    }

    /// A restriction with the values of an execution, if it is quiet and the same in every session.
    pub(super) fn of(r: &Restriction, args: &Args<'_>) -> Option<Self> {
        let out = Self::with_names(r.tokens, &r.columns, args);
        // It is sent as UTF-8, whatever the client speaks.
        (is_usable(r, args) && args.strings.keeps_text(&out.text)).then_some(out)
    }

    /// The same, if a shard can compute it under the session's settings.
    pub(super) fn in_session(r: &Restriction, args: &Args<'_>) -> Option<Self> {
        let out = Self::with_names(r.tokens, &r.columns, args);
        let is_kept = |n: &u16| match args.params.get(usize::from(*n)) {
            Some(ParamRef::Bytes(text)) => args.strings.keeps_text(text),
            Some(ParamRef::Opaque) | None => args.strings != Strings::Other,
            Some(_) => true,
        };
        let is_same = args.strings.keeps_text(&out.text) && out.params.iter().all(is_kept);
        (r.is_of_row && is_same).then_some(out)
    }

    /// A part of the statement as it is.
    pub(super) fn part(tokens: TokenRange, args: &Args<'_>) -> Self {
        Self::with_names(tokens, &[], args)
    }

    fn with_names(tokens: TokenRange, columns: &[(TokenRange, String)], args: &Args<'_>) -> Self {
        let mut out = Self::plain("");
        out.put(tokens, columns, args);
        out
    }

    /// `column = value`, for a value that stands in the statement.
    pub(super) fn equal(
        column: &str,
        (source, tokens): (Source, TokenRange),
        kind: ComparedKind,
        args: &Args<'_>,
    ) -> Option<Self> {
        let mut out = Self::plain(quote_name(column) + " = ");
        out.excerpt(tokens, args);
        if let Source::Param(n) = source {
            out.params.push(n);
        }
        (fits(source, kind, args) && args.strings.keeps_text(&out.text)).then_some(out)
    }

    /// Conditions with an operator between them; `None` if there are none.
    pub(super) fn joined(mut all: Vec<Self>, operator: &str) -> Option<Self> {
        if all.len() < 2 {
            return all.pop();
        }
        let texts = all.iter().map(|f| [b"(", &f.text[..], b")"].concat());
        Some(Self {
            text: texts.collect::<Vec<_>>().join(operator.as_bytes()),
            params: all.into_iter().flat_map(|f| f.params).collect(),
        })
    }

    /// The condition for all other rows.
    pub(super) fn not_true(&self) -> Self {
        Self {
            text: [b"(", &self.text[..], b") IS NOT TRUE"].concat(),
            params: self.params.clone(),
        }
    }

    /// Appends a condition with the bare names of its columns: they are looked up in their table alone.
    fn put(&mut self, tokens: TokenRange, columns: &[(TokenRange, String)], args: &Args<'_>) {
        let (from, to) = (tokens.start, tokens.end);
        let mut at = from;
        for (place, name) in columns {
            self.excerpt(TokenRange::new(at, place.start), args);
            self.text.push(b' ');
            self.text.extend_from_slice(quote_name(name).as_bytes());
            self.text.push(b' ');
            at = place.end;
        }
        self.excerpt(TokenRange::new(at, to), args);
        let before = args.tokens.get(..from as usize).unwrap_or_default();
        let is_param = |t: &&sql::Token| t.kind == TokenKind::Param;
        let first = before.iter().filter(is_param).count();
        let inside = args.tokens.get(from as usize..to as usize);
        let count = inside.unwrap_or_default().iter().filter(is_param).count();
        self.params
            .extend((first..first + count).filter_map(|n| u16::try_from(n).ok()));
    }

    fn excerpt(&mut self, range: TokenRange, args: &Args<'_>) {
        if !range.is_empty() {
            let part = excerpt(args.text, args.tokens, range);
            self.text.extend_from_slice(&part);
        }
    }
}

/// True if all its values are of the kinds that it compares with.
fn is_usable(r: &Restriction, args: &Args<'_>) -> bool {
    let values = r.values.as_ref();
    values.is_some_and(|all| all.iter().all(|(source, kind)| fits(*source, *kind, args)))
}

fn fits(source: Source, kind: ComparedKind, args: &Args<'_>) -> bool {
    match source {
        Source::Null => true,
        Source::Database => false,
        Source::Param(n) => match (args.params.get(usize::from(n)), kind) {
            (Some(ParamRef::Null), _) => true,
            (Some(ParamRef::Int(_) | ParamRef::Double(_)), ComparedKind::Number) => true,
            (Some(ParamRef::Bytes(b)), ComparedKind::Text) => args.strings.keeps_text(b),
            (Some(ParamRef::Bytes(b)), ComparedKind::Moment) => is_moment(b),
            (Some(ParamRef::DateTime(Some(_))), ComparedKind::Moment) => true,
            _ => false,
        },
        Source::Literal { token, .. } => {
            let Some(token) = args.tokens.get(token as usize) else {
                return false;
            };
            match (token.kind, kind) {
                (TokenKind::Int | TokenKind::Decimal | TokenKind::Float, ComparedKind::Number) => {
                    true
                }
                (TokenKind::Str, ComparedKind::Text) => true,
                (TokenKind::Str, ComparedKind::Moment) => {
                    let raw = args.text.get(token.range()).unwrap_or_default();
                    let inside = raw.get(1..raw.len().saturating_sub(1));
                    inside.is_some_and(is_moment)
                }
                _ => false,
            }
        }
    }
}

pub(super) fn is_moment(text: &[u8]) -> bool {
    std::str::from_utf8(text).is_ok_and(|t| DateTime::parse(t).is_some())
}
