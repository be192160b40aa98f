//! Converts parameter values to literals for MySQL servers. MySQL gives a parameter the type of the
//! expression it is compared with and converts the value to that type, but compares literals by other rules.
//! A value is therefore inlined only where both have the same meaning
//! (docs/decisions/protocol-and-parsing.md).

use crate::parse::tokens::{enclosing, has_word, is_word};
use crate::plan::{Local, Plan};
use sql::cursor::is_op_at;
use sql::ddl::Ddl;
use sql::parameters::ParameterValue;
use sql::splice::without_version_delimiters;
use sql::{Op, Token, TokenKind};
use std::ops::{Range, RangeInclusive};
use wire::column::column_type as t;

/// Integers below this are exact as DOUBLE, the type in which a literal of another type may be compared.
const EXACT_AS_DOUBLE: f64 = 1e15;
/// Maximum digits of a DECIMAL after the point; the same limit is applied before the point.
const DECIMAL_DIGITS_MAX: usize = 30;
/// Numbers outside this range are treated as years in some comparisons but not in others.
const YEARS: RangeInclusive<u16> = 1_901..=2_155;

/// True for SET, KILL and CREATE TABLE, in which values may be inlined for `?`.
pub fn takes_values(plan: &Plan) -> bool {
    match plan {
        Plan::Local(local) => matches!(**local, Local::Set(_) | Local::Kill { .. }),
        Plan::Ddl(ddl) => matches!(ddl.ddl, Ddl::CreateTable(_)),
        _ => false,
    }
}

/// The queries inside a SET or CREATE TABLE, combined into one that a server can prepare instead.
#[derive(Debug, PartialEq, Eq)]
pub struct InnerQuery {
    /// The query text.
    pub text: Vec<u8>,
    /// For each parameter of the query, its index in the enclosing statement.
    pub parameters: Vec<usize>,
}

/// Extracts the queries of a SET or CREATE TABLE. `None` for other statements, and if no query has a
/// parameter.
pub fn inner_query(plan: &Plan, text: &[u8], tokens: &[Token]) -> Option<InnerQuery> {
    let is_in = |range: &Range<usize>, t: &Token| range.contains(&(t.start as usize));
    let (head, parts): (&[u8], Vec<Range<usize>>) = match plan {
        Plan::Local(local) => {
            let Local::Set(list) = &**local else {
                return None;
            };
            let queries = Vec::from_iter(tokens.iter().filter(|t| begins_query(text, **t)));
            let values = list.iter().map(|a| a.value.clone());
            let reading = values.filter(|value| queries.iter().any(|t| is_in(value, t)));
            (b"SELECT ", reading.collect())
        }
        Plan::Ddl(ddl) => {
            let Ddl::CreateTable(table) = &ddl.ddl else {
                return None;
            };
            let query = tokens.get(table.query?)?.start as usize..text.len();
            (b"", Vec::from([query]))
        }
        _ => return None,
    };
    let all = tokens.iter().filter(|t| t.kind == TokenKind::Param);
    let inner = all
        .enumerate()
        .filter(|(_, t)| parts.iter().any(|part| is_in(part, t)));
    let parameters = Vec::from_iter(inner.map(|(n, _)| n));
    let whole = without_version_delimiters(text, tokens);
    let parts = Vec::from_iter(parts.into_iter().filter_map(|part| whole.get(part)));
    let text = [head, &parts.join(&b", "[..])].concat();
    (!parameters.is_empty()).then_some(InnerQuery { text, parameters })
}

fn begins_query(text: &[u8], token: Token) -> bool {
    is_word(text, token, b"SELECT") || is_word(text, token, b"TABLE")
}

/// Converts each value so that its literal has the same meaning as the parameter. `types` are the column
/// types that a MySQL server has inferred for the parameters.
///
/// # Errors
/// If there is no such literal: the end of the sentence "... is not supported with a parameter".
pub fn fit(
    text: &[u8],
    tokens: &[Token],
    types: &[u8],
    values: &mut [ParameterValue],
) -> Result<(), &'static str> {
    if types.contains(&t::JSON) && has_word(text, tokens, b"BETWEEN") {
        return Err("of type JSON in a statement with BETWEEN, on MySQL servers");
    }
    // MySQL compares the items of such a list as strings, with six decimals for a parameter but only the
    // written ones for a literal.
    let markers = (0..tokens.len()).filter(|at| tokens[*at].kind == TokenKind::Param);
    let mut markers = markers.zip(types);
    if markers.any(|(at, kind)| *kind == t::TIME && is_in_list(text, tokens, at)) {
        return Err("of type TIME in an IN list, on MySQL servers");
    }
    let mut all = values.iter_mut().zip(types);
    all.try_for_each(|(value, kind)| fit_one(value, *kind))
}

/// True if the token at index `at` starts an item of an IN list that has several items.
fn is_in_list(text: &[u8], tokens: &[Token], at: usize) -> bool {
    let is = |n: usize, op| is_op_at(tokens, n, op);
    let before = at.saturating_sub(1);
    if !(is(before, Op::Comma) || is(before, Op::LParen) && is(at + 1, Op::Comma)) {
        return false;
    }
    enclosing(tokens, at).is_some_and(|n| n > 0 && is_word(text, tokens[n - 1], b"IN"))
}

/// A DATE, TIME or TIMESTAMP sent by a driver is already typed.
fn fit_temporal(literal: &str, kind: u8) -> Result<(), &'static str> {
    let fits = match kind {
        t::DATE | t::DATETIME | t::TIMESTAMP => !literal.starts_with("TIME'"),
        t::TIME => literal.starts_with("TIME'"),
        t::VARCHAR | t::VAR_STRING | t::STRING => true,
        _ => false,
    };
    let otherwise = "of a non-matching type that is bound to a date or time, on MySQL servers";
    fits.then_some(()).ok_or(otherwise)
}

fn fit_one(value: &mut ParameterValue, kind: u8) -> Result<(), &'static str> {
    let (written, is_text) = match &*value {
        ParameterValue::Literal(bytes) => (str::from_utf8(bytes).unwrap_or_default(), false),
        ParameterValue::Unsigned(digits) => (digits.as_str(), false),
        ParameterValue::Text(bytes) | ParameterValue::Bytes(bytes) => {
            (str::from_utf8(bytes).unwrap_or_default(), true)
        }
    };
    // CALL receives the variable itself.
    if !is_text && (written.eq_ignore_ascii_case("NULL") || written.starts_with('@')) {
        return Ok(());
    }
    if !is_text && written.ends_with('\'') {
        return fit_temporal(written, kind);
    }
    let require = |fits: bool, otherwise| fits.then_some(()).ok_or(otherwise);
    let unsigned = written.strip_prefix('-').unwrap_or(written);
    let is_exact_number = !is_text && !written.contains(['e', 'E']);
    match kind {
        t::TINY | t::SHORT | t::INT24 | t::LONG | t::LONGLONG => {
            let is_small = unsigned.parse().is_ok_and(|n: f64| n < EXACT_AS_DOUBLE);
            require(
                is_exact_number || is_small && (!is_text || is_digits(unsigned)),
                "for an integer that is bound to a string other than up to 15 digits, or to a larger \
                 DOUBLE, on MySQL servers",
            )
        }
        t::DECIMAL | t::NEWDECIMAL if !is_exact_number => {
            let mut parts = unsigned.splitn(2, '.');
            require(
                parts.all(|p| is_digits(p) && p.len() <= DECIMAL_DIGITS_MAX),
                "for a DECIMAL that is bound to a DOUBLE, or to a string that is not a plain number, on \
                 MySQL servers",
            )?;
            *value = ParameterValue::Literal(written.into());
            Ok(())
        }
        t::DATE | t::DATETIME | t::TIMESTAMP => require(
            is_text,
            "for a date that is bound to a number, on MySQL servers",
        ),
        t::TIME => {
            require(
                is_time(unsigned),
                "for a TIME that is bound to anything but 'hh:mm:ss', on MySQL servers",
            )?;
            *value = ParameterValue::Literal(format!("TIME'{written}'").into());
            Ok(())
        }
        t::YEAR => require(
            written.parse().is_ok_and(|year| YEARS.contains(&year)),
            "for a YEAR that is bound to anything but 1901 to 2155, on MySQL servers",
        ),
        t::BIT => require(
            !is_text && is_digits(written),
            "for a BIT that is bound to anything but an integer, on MySQL servers",
        ),
        _ => Ok(()),
    }
}

fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit())
}

fn is_time(text: &str) -> bool {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, "0"));
    whole.split(':').count() == 3 && whole.split(':').all(is_digits) && is_digits(fraction)
}
