//! Converts arguments to PostgreSQL's text form, if a MySQL server would use exactly that value without a
//! warning. Otherwise the result is `None`, and the statement runs on the dialect shard.

use crate::argument::{Argument, Invocation};
use crate::collation::Charset;
use crate::column::{Kind, PgColumn, is_date};
use chrono::{NaiveDateTime, TimeDelta};

/// Limits on a decimal argument, from which the size of a computed result is derived.
pub(crate) const DECIMAL_DIGITS: u32 = 20;
pub(crate) const DECIMAL_SCALE: u32 = 10;
/// A string is compared with a number as a DOUBLE, which is exact up to this many digits.
pub(crate) const DOUBLE_DIGITS: u32 = 15;
const DATETIME: &str = "%Y-%m-%d %H:%M:%S%.6f";

/// How an argument is used.
#[derive(Debug, Clone, PartialEq)]
pub enum PgConversion {
    /// As a signed 64-bit integer.
    Integer,
    /// As an exact number.
    Number,
    /// As a DOUBLE.
    Double,
    /// As a string that is converted to this character set.
    Text(Charset),
    /// As a binary string.
    Bytes,
    /// As a date with an optional time.
    DateTime,
    /// As a TIME.
    Time,
    /// As a UUID.
    Uuid,
    /// As the new value of a column; the result is stored text.
    Store(Box<PgColumn>),
}

/// Returns the numbers of digits before and after the point of a plain decimal number.
fn digits_of(text: &str) -> Option<(u32, u32)> {
    let unsigned = text.strip_prefix('-').unwrap_or(text);
    let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
    let is_plain = !whole.is_empty()
        && whole
            .bytes()
            .chain(fraction.bytes())
            .all(|b| b.is_ascii_digit());
    is_plain.then(|| {
        (
            whole.trim_start_matches('0').len() as u32,
            fraction.len() as u32,
        )
    })
}

/// Returns an exact number, with its digits before and after the point.
fn number(argument: &Argument<'_>) -> Option<(String, u32, u32)> {
    let text = match argument {
        Argument::Integer(n) => n.to_string(),
        Argument::Unsigned(n) => n.to_string(),
        Argument::Decimal(text) | Argument::Text(text) => text.to_string(),
        _ => return None,
    };
    let (digits, scale) = digits_of(&text)?;
    Some((text, digits, scale))
}

fn double(argument: &Argument<'_>) -> Option<String> {
    let value = match argument {
        Argument::Double(value) => *value,
        _ => {
            let (text, ..) = number(argument).filter(|(_, digits, scale)| digits + scale <= 17)?;
            text.parse().ok()?
        }
    };
    // Servers differ in whether a negative zero survives.
    (value.is_finite() && (value != 0.0 || value.is_sign_positive())).then(|| format!("{value:e}"))
}

fn text<'a>(argument: &'a Argument<'_>, charset: Charset) -> Option<&'a str> {
    match argument {
        Argument::Text(text) if charset.has_same_bytes(text) && !text.contains('\0') => Some(text),
        _ => None,
    }
}

fn bytes<'a>(argument: &'a Argument<'_>) -> Option<&'a [u8]> {
    match argument {
        Argument::Bytes(bytes) => Some(bytes),
        Argument::Text(text) => Some(text.as_bytes()),
        _ => None,
    }
}

/// Returns true for `HH:MM:SS` with hours below `hours` and at most `fraction` significant digits after it.
fn is_time(text: &str, hours: u32, fraction: u32) -> bool {
    let (whole, rest) = text.split_once('.').unwrap_or((text, "0"));
    let mut parts = whole.split(':');
    let mut is_below = |max: u32| {
        let part = parts
            .next()
            .filter(|p| p.len() >= 2 && p.bytes().all(|b| b.is_ascii_digit()));
        part.is_some_and(|p| {
            p.len() <= (max - 1).to_string().len() && p.parse().is_ok_and(|n: u32| n < max)
        })
    };
    [hours, 60, 60].into_iter().all(&mut is_below)
        && parts.next().is_none()
        && (1..=6).contains(&rest.len())
        && rest.bytes().all(|b| b.is_ascii_digit())
        && rest.trim_end_matches('0').len() <= fraction as usize
}

fn datetime<'a>(argument: &'a Argument<'_>, fraction: u32) -> Option<&'a str> {
    let text: &str = match argument {
        Argument::Text(text) => text,
        Argument::Temporal(text) => text,
        _ => return None,
    };
    let (date, rest) = text.split_at_checked(10)?;
    let has_time = || {
        rest.strip_prefix(' ')
            .is_some_and(|time| is_time(time, 24, fraction))
    };
    (is_date(date) && (rest.is_empty() || has_time())).then_some(text)
}

fn time(argument: &Argument<'_>, fraction: u32) -> Option<String> {
    let text = text(argument, Charset::Ascii)?;
    is_time(text, 838, fraction).then(|| text.to_string())
}

fn uuid(argument: &Argument<'_>) -> Option<String> {
    let text = text(argument, Charset::Ascii)?.to_ascii_lowercase();
    let d = text.replace('-', "");
    // Some versions of MariaDB refuse other variants.
    let is_valid =
        d.len() == 32 && d.bytes().all(|b| b.is_ascii_hexdigit()) && d.as_bytes()[12] < b'8';
    let dashed =
        is_valid.then(|| [&d[..8], &d[8..12], &d[12..16], &d[16..20], &d[20..]].join("-"))?;
    (text == d || text == dashed).then_some(dashed)
}

/// Converts a local time to the UTC value of a TIMESTAMP column.
fn timestamp(local: &str, utc_offset_s: i32) -> Option<String> {
    let midnight = if local.len() == 10 { " 00:00:00" } else { "" };
    let local =
        NaiveDateTime::parse_from_str(&format!("{local}{midnight}"), "%Y-%m-%d %H:%M:%S%.f")
            .ok()?;
    let utc = local.checked_sub_signed(TimeDelta::seconds(utc_offset_s.into()))?;
    let is_in_range = (1..=i32::MAX.into()).contains(&utc.and_utc().timestamp());
    is_in_range.then(|| utc.format(DATETIME).to_string())
}

/// The time zone in which the current time is written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClockZone {
    /// The session's, as for DATETIME.
    Session,
    /// UTC, as for TIMESTAMP.
    Utc,
}

/// Returns NOW() with `fraction` digits.
pub fn now(execution: &Invocation<'_>, fraction: u32, zone: ClockZone) -> Option<String> {
    let offset_s = match zone {
        ClockZone::Session => execution.settings.utc_offset_s?,
        ClockZone::Utc => 0,
    };
    let local = execution
        .now
        .checked_add_signed(TimeDelta::seconds(offset_s.into()))?;
    let mut text = local.format(DATETIME).to_string();
    text.truncate(if fraction == 0 {
        19
    } else {
        20 + fraction.min(6) as usize
    });
    Some(text)
}

/// Returns NOW(`precision`) as the stored text of a column.
pub(crate) fn store_now(
    execution: &Invocation<'_>,
    column: &PgColumn,
    precision: u32,
) -> Option<String> {
    match column.kind {
        Kind::DateTime { fraction } if precision <= fraction => {
            now(execution, precision, ClockZone::Session)
        }
        // In a zone with daylight saving time, the local time can be ambiguous.
        Kind::Timestamp { fraction } if precision <= fraction => {
            now(execution, precision, ClockZone::Utc)
        }
        _ => None,
    }
}

/// Returns a value that is not NULL as the stored text of a column.
pub(crate) fn store(
    column: &PgColumn,
    argument: &Argument<'_>,
    utc_offset_s: Option<i32>,
) -> Option<String> {
    match &column.kind {
        _ if column.needs_server => None,
        Kind::Integer { min, max } => {
            let value: i128 = number(argument)?.0.parse().ok()?;
            (*min..=*max).contains(&value).then(|| value.to_string())
        }
        Kind::Decimal {
            digits,
            scale,
            is_unsigned,
        } => {
            let (text, whole, fraction) = number(argument)?;
            let fits = whole <= digits - scale && fraction <= *scale;
            (fits && !(*is_unsigned && text.starts_with('-'))).then_some(text)
        }
        Kind::Double => double(argument),
        Kind::Text {
            max,
            counts_bytes,
            is_fixed,
            collation,
        } => {
            let text = text(argument, collation.charset)?;
            let length = if *counts_bytes {
                text.len()
            } else {
                text.chars().count()
            };
            let stored = if *is_fixed {
                text.trim_end_matches(' ')
            } else {
                text
            };
            (length as u64 <= *max).then(|| stored.to_string())
        }
        Kind::Bytes { max, is_fixed } => {
            let bytes = bytes(argument)?;
            let length = bytes.len() as u64;
            (length == *max || length < *max && !is_fixed).then(|| hex::encode(bytes))
        }
        Kind::Date => datetime(argument, 0)
            .filter(|text| text.len() == 10)
            .map(String::from),
        Kind::DateTime { fraction } => datetime(argument, *fraction).map(String::from),
        Kind::Timestamp { fraction } => timestamp(datetime(argument, *fraction)?, utc_offset_s?),
        Kind::Time { fraction } => time(argument, *fraction),
        Kind::Enum { members, collation } => {
            let text = text(argument, collation.charset)?;
            members.iter().find(|member| *member == text).cloned()
        }
        Kind::Uuid => uuid(argument),
        Kind::Float | Kind::Year | Kind::Bit | Kind::Set { .. } | Kind::Json => None,
    }
}

impl PgConversion {
    /// Returns the PostgreSQL type of the converted value.
    pub(crate) fn target(&self) -> &'static str {
        match self {
            Self::Integer => "bigint",
            Self::Number => "numeric",
            Self::Double => "float8",
            Self::Bytes => "bytea",
            Self::DateTime => "timestamp",
            Self::Time => "interval",
            Self::Text(_) | Self::Uuid | Self::Store(_) => "text",
        }
    }

    /// Converts an argument that is not NULL.
    pub(crate) fn apply(
        &self,
        argument: &Argument<'_>,
        execution: &Invocation<'_>,
    ) -> Option<String> {
        let exact = || {
            let (text, digits, scale) = number(argument)?;
            let is_short =
                digits + scale <= DOUBLE_DIGITS || !matches!(argument, Argument::Text(_));
            (is_short && digits <= DECIMAL_DIGITS && scale <= DECIMAL_SCALE).then_some(text)
        };
        match self {
            Self::Integer => exact()?.parse::<i64>().ok().map(|n| n.to_string()),
            Self::Number => exact(),
            Self::Double => double(argument),
            Self::Text(charset) => text(argument, *charset).map(String::from),
            Self::Bytes => bytes(argument).map(|bytes| format!("\\x{}", hex::encode(bytes))),
            Self::DateTime => datetime(argument, 6).map(String::from),
            Self::Time => time(argument, 6),
            Self::Uuid => uuid(argument),
            Self::Store(column) => store(column, argument, execution.settings.utc_offset_s),
        }
    }
}
