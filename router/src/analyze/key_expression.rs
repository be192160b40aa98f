//! Recognizes the expressions, besides literals and parameters, by which a condition can select shards.

use crate::analyze::expr_children::{builtin_name, plain_arguments};
use crate::parse::value_source::{ClockValue, IntervalUnit, ValueSource};
use sql::LexMode;
use sql::cursor::Cursor;
use sql::decode_call::{ConstantArgument, DecodeCall, DecodeCallSite};
use sql::lexer::Token;
use sql::parse::{params_before, token_at};
use sqlparser::ast::{BinaryOperator, DateTimeField, Expr};

/// Locates a literal or a parameter.
type SourceOf = fn(&[Token], &Expr) -> Option<ValueSource>;

/// The position of `expr`, if it is a call such as `UNHEX(x)`.
pub(super) fn decode_call(text: &[u8], tokens: &[Token], expr: &Expr) -> Option<DecodeCallSite> {
    let name = match expr {
        Expr::Nested(inner) => return decode_call(text, tokens, inner),
        Expr::Function(f) => builtin_name(f)?,
        _ => return None,
    };
    let token = token_at(tokens, name.span)?;
    let mut at = Cursor::new(text, tokens, LexMode::default()).at(token as usize);
    DecodeCall::parse(&mut at, 0)?;
    Some(DecodeCallSite {
        token,
        params_before: params_before(name.span)?,
    })
}

/// Describes `expr`, if it is the current time or date with at most one interval added or subtracted.
pub(super) fn clock_value(tokens: &[Token], expr: &Expr, source: SourceOf) -> Option<ClockValue> {
    let (base, interval, sign) = match expr {
        Expr::Nested(inner) => return clock_value(tokens, inner, source),
        Expr::BinaryOp { left, op, right } => match op {
            BinaryOperator::Plus => (&**left, &**right, 1),
            BinaryOperator::Minus => (&**left, &**right, -1),
            _ => return None,
        },
        Expr::Function(f) => {
            let current = |is_date| ClockValue {
                is_date,
                interval: None,
            };
            let sign = match &*builtin_name(f)?.value.to_ascii_uppercase() {
                "NOW" | "CURRENT_TIMESTAMP" | "UTC_TIMESTAMP" => return Some(current(false)),
                "CURDATE" | "CURRENT_DATE" | "UTC_DATE" => return Some(current(true)),
                "DATE_ADD" | "ADDDATE" => 1,
                "DATE_SUB" | "SUBDATE" => -1,
                _ => return None,
            };
            let [base, interval] = plain_arguments(f)?;
            (base, interval, sign)
        }
        _ => return None,
    };
    // Checking the operand first keeps long sums from recursing.
    let (Expr::Function(_), Expr::Interval(interval)) = (base, interval) else {
        return None;
    };
    let base = clock_value(tokens, base, source).filter(|base| base.interval.is_none())?;
    let (count, sign) = match source(tokens, &interval.value)? {
        ValueSource::Literal { token, negated } => {
            let sign = if negated { -sign } else { sign };
            (ConstantArgument::Literal(token), sign)
        }
        ValueSource::Param(n) => (ConstantArgument::Param(n), sign),
        _ => return None,
    };
    let field = interval.leading_field.as_ref();
    let unit = unit(field.filter(|_| interval.last_field.is_none())?, sign)?;
    Some(ClockValue {
        interval: Some((count, unit)),
        ..base
    })
}

fn unit(field: &DateTimeField, sign: i32) -> Option<IntervalUnit> {
    Some(match field {
        DateTimeField::Second => IntervalUnit::Seconds(sign),
        DateTimeField::Minute => IntervalUnit::Seconds(sign * 60),
        DateTimeField::Hour => IntervalUnit::Seconds(sign * 3600),
        DateTimeField::Day => IntervalUnit::Seconds(sign * 86_400),
        DateTimeField::Week(None) => IntervalUnit::Seconds(sign * 7 * 86_400),
        DateTimeField::Month => IntervalUnit::Months(sign),
        DateTimeField::Quarter => IntervalUnit::Months(sign * 3),
        DateTimeField::Year => IntervalUnit::Months(sign * 12),
        _ => return None,
    })
}
