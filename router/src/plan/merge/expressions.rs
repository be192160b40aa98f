//! Expressions that rows are sorted or grouped by, beyond columns and what is simply computed from them.

use super::find::Finder;
use super::{Hidden, Key};
use crate::analyze::block::Piece;
use crate::analyze::comparison::Comparison;
use crate::analyze::condition::source;
use crate::args::{Args, Source};
use sql::TokenKind;
use sqlparser::ast::{Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, Value};

/// Specifiers of DATE_FORMAT that give the same number of digits for every date.
const FIXED_DIGITS: &[u8] = b"YymdHhIisSfTjUuVv";
/// Longer formats could give more than servers sort by.
const FORMAT_BYTES_MAX: usize = 40;

/// The arguments of a call, if it is one of these functions.
pub(super) fn arguments<'e>(f: &'e Function, names: &[&str]) -> Option<Vec<&'e Expr>> {
    let name = f.name.to_string();
    let is_it = names.iter().any(|n| name.eq_ignore_ascii_case(n));
    let (FunctionArguments::List(list), true) = (&f.args, is_it) else {
        return None;
    };
    let plain = |argument: &'e FunctionArg| match argument {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(e)) => Some(e),
        _ => None,
    };
    list.args.iter().map(plain).collect()
}

/// The expressions of which `e` chooses one.
pub(super) fn choices(e: &Expr) -> Option<Vec<&Expr>> {
    match e {
        Expr::Nested(e) => Some(vec![e]),
        Expr::Case {
            conditions,
            else_result,
            ..
        } => {
            let results = conditions.iter().map(|when| &when.result);
            Some(results.chain(else_result.as_deref()).collect())
        }
        Expr::Function(f) => match arguments(f, &["IF"]) {
            Some(all) => Some(all.get(1..)?.to_vec()),
            None => arguments(f, &["COALESCE", "IFNULL", "NULLIF", "GREATEST", "LEAST"]),
        },
        _ => None,
    }
}

/// True if texts of this format differ in digits alone, so that every collation orders them as bytes.
pub(super) fn has_fixed_digits(token: u32, args: &Args<'_>) -> bool {
    let raw = args
        .tokens
        .get(token as usize)
        .and_then(|t| args.text.get(t.range()));
    let Some([b'\'' | b'"', format @ .., _]) = raw else {
        return false;
    };
    let mut rest = format.iter();
    while let Some(byte) = rest.next() {
        let is_fixed = match byte {
            b'%' => rest.next().is_some_and(|b| FIXED_DIGITS.contains(b)),
            other => other.is_ascii_alphanumeric() || b" -/:._".contains(other),
        };
        if !is_fixed {
            return false;
        }
    }
    format.len() <= FORMAT_BYTES_MAX
}

impl<'a> Finder<'_, 'a> {
    /// Adds a column for an item of ORDER BY that is a number or a time. If shards warn of it, which they
    /// do twice then, the statement runs on copies.
    pub(super) fn computed_key(&mut self, piece: &Piece<'a>) -> Option<Key> {
        let class = self.a.class(piece);
        let certain = piece.queries.is_empty() && !piece.has_unresolved;
        let repeats = class.is_of_one_row() && !class.effects.waits;
        if !certain || !repeats || piece.columns.is_empty() || !self.is_value(piece, piece.expr) {
            return None;
        }
        let tokens = piece.tokens.filter(|t| !t.is_empty())?;
        let by = Comparison::Computed;
        Some(self.add(Hidden::Of(by.clone(), tokens), by))
    }

    /// True for what should be a number or a time; the columns of the answers show whether it is.
    fn is_value(&self, piece: &Piece<'a>, e: &Expr) -> bool {
        match (e, choices(e)) {
            (Expr::Value(v), _) => {
                matches!(
                    v.value,
                    Value::Number(..) | Value::Null | Value::Placeholder(_)
                )
            }
            (_, Some(all)) => all.into_iter().all(|e| self.is_value(piece, e)),
            (_, None) => self.compares(piece, e) == Some(Comparison::Value),
        }
    }

    /// The token of the format, if `e` is DATE_FORMAT of a column with dates.
    pub(super) fn date_format(&self, piece: &Piece<'a>, e: &Expr) -> Option<u32> {
        let Expr::Function(f) = e else { return None };
        let [date, format] = arguments(f, &["DATE_FORMAT"])?[..] else {
            return None;
        };
        let name = &self.named(piece, date)?.name.last()?.value;
        let definition = self.definition(piece, date)?;
        let is_date =
            ["date", "datetime", "timestamp"].contains(&definition.column(name)?.base_type());
        let Source::Literal { token, .. } = source(self.a.tokens, format)? else {
            return None;
        };
        let is_text = self.a.tokens.get(token as usize)?.kind == TokenKind::Str;
        (is_date && is_text).then_some(token)
    }

    /// True if both are one expression of the same columns; their literals are compared in each execution.
    pub(super) fn is_written_alike(&mut self, a: &Piece<'a>, b: &Piece<'a>) -> bool {
        let (Some(x), Some(y)) = (self.copied(a), self.copied(b)) else {
            return false;
        };
        let mut columns = a.columns.iter().zip(&b.columns);
        let is_alike = a.expr == b.expr
            && x.end - x.start == y.end - y.start
            && columns.all(|(a, b)| a.meaning == b.meaning);
        if is_alike {
            self.equal.extend((x.start..x.end).zip(y.start..y.end));
        }
        is_alike
    }
}
