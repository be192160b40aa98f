//! MySQL gives a parameter the type of what it is compared with, and converts its value to that. A literal
//! is compared by other rules. So a value of EXECUTE becomes a literal only where both mean the same
//! (decision 54).

use crate::traits::is_word;
use sql::Token;
use sql::parameters::ParameterValue;
use std::ops::RangeInclusive;
use wire::column::column_type as t;

/// Whole numbers below this are exact as a DOUBLE, by which a literal of another kind may be compared.
const EXACT_AS_DOUBLE: f64 = 1e15;
/// Digits that a DECIMAL may have behind its point, and then in front of it.
const DECIMAL_DIGITS_MAX: usize = 30;
/// Other numbers are taken for years in some comparisons, and not in others.
const YEARS: RangeInclusive<u16> = 1901..=2155;

/// Makes each value one whose literal means what the parameter does. `types` are the column types that a
/// MySQL server has given to the parameters of the text; `None` if no server prepares it.
///
/// # Errors
/// The end of the sentence "... is not supported with a parameter", if there is no such literal.
pub fn fit(
    (text, tokens): (&[u8], &[Token]),
    types: Option<&[u8]>,
    values: &mut [ParameterValue],
) -> Result<(), &'static str> {
    let has = |word: &[u8]| tokens.iter().any(|token| is_word(text, *token, word));
    let Some(types) = types else {
        return match has(b"SELECT") {
            true => Err("beside a query in SET or a definition, on MySQL servers"),
            false => Ok(()),
        };
    };
    if types.contains(&t::JSON) && has(b"BETWEEN") {
        return Err("of type JSON beside a BETWEEN, on MySQL servers");
    }
    let mut all = values.iter_mut().zip(types);
    all.try_for_each(|(value, kind)| fit_one(value, *kind))
}

fn fit_one(value: &mut ParameterValue, kind: u8) -> Result<(), &'static str> {
    let (written, is_text) = match &*value {
        ParameterValue::Literal(bytes) => (str::from_utf8(bytes).unwrap_or_default(), false),
        ParameterValue::Unsigned(digits) => (digits.as_str(), false),
        ParameterValue::Text(bytes) | ParameterValue::Bytes(bytes) => {
            (str::from_utf8(bytes).unwrap_or_default(), true)
        }
    };
    // CALL gets the variable itself.
    if !is_text && (written.eq_ignore_ascii_case("NULL") || written.starts_with('@')) {
        return Ok(());
    }
    let require = |fits: bool, otherwise| fits.then_some(()).ok_or(otherwise);
    let unsigned = written.strip_prefix('-').unwrap_or(written);
    let is_exact_number = !is_text && !written.contains(['e', 'E']);
    match kind {
        t::TINY | t::SHORT | t::INT24 | t::LONG | t::LONGLONG => {
            let is_small = unsigned.parse().is_ok_and(|n: f64| n < EXACT_AS_DOUBLE);
            require(
                is_exact_number || is_small && (!is_text || is_digits(unsigned)),
                "for an integer that gets a text other than up to 15 digits, or a larger DOUBLE, \
                 on MySQL servers",
            )
        }
        t::DECIMAL | t::NEWDECIMAL if !is_exact_number => {
            let mut parts = unsigned.splitn(2, '.');
            require(
                parts.all(|p| is_digits(p) && p.len() <= DECIMAL_DIGITS_MAX),
                "for a DECIMAL that gets a DOUBLE, or a text that is no plain number, on MySQL servers",
            )?;
            *value = ParameterValue::Literal(written.into());
            Ok(())
        }
        t::DATE | t::DATETIME | t::TIMESTAMP => {
            require(is_text, "for a date that gets a number, on MySQL servers")
        }
        t::TIME => {
            require(
                is_time(unsigned),
                "for a TIME that gets anything but 'hh:mm:ss', on MySQL servers",
            )?;
            *value = ParameterValue::Literal(format!("TIME'{written}'").into());
            Ok(())
        }
        t::YEAR => require(
            written.parse().is_ok_and(|year| YEARS.contains(&year)),
            "for a YEAR that gets anything but 1901 to 2155, on MySQL servers",
        ),
        t::BIT => require(
            !is_text && is_digits(written),
            "for a BIT that gets anything but a whole number, on MySQL servers",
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
