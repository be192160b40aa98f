//! Writes the value of an aggregate as a SQL constant of the aggregate's type.

use crate::exec::read::partial_aggregate::DIGITS_MAX;
use catalog::temporal::DateTime;
use router::bind::subquery::AggregateRoute;
use wire::column::{ResultColumn, column_type as t};

const UNSIGNED_FLAG: u16 = 1 << 5;
const ZEROFILL_FLAG: u16 = 1 << 6;

/// Returns the constant for `value`, where `None` is NULL. Returns `None` if no constant is exactly
/// equivalent.
pub(super) fn constant(
    subquery: &AggregateRoute,
    column: &ResultColumn,
    value: Option<String>,
) -> Option<String> {
    if subquery.is_temporal {
        temporal(column, value)
    } else {
        number(subquery, column, value)
    }
}

fn temporal(column: &ResultColumn, value: Option<String>) -> Option<String> {
    let (word, kind) = match column.kind {
        t::DATE => ("DATE", "DATE".to_string()),
        t::DATETIME => ("TIMESTAMP", format!("DATETIME({})", column.decimals)),
        _ => return None,
    };
    match value {
        Some(value) => DateTime::parse(&value).map(|_| format!("{word} '{value}'")),
        None => Some(format!("CAST(NULL AS {kind})")),
    }
}

fn number(
    subquery: &AggregateRoute,
    column: &ResultColumn,
    value: Option<String>,
) -> Option<String> {
    let is_unsigned = column.flags & UNSIGNED_FLAG != 0;
    let kind = match column.kind {
        t::TINY | t::SHORT | t::INT24 | t::LONG | t::LONGLONG if is_unsigned => {
            "UNSIGNED".to_string()
        }
        t::TINY | t::SHORT | t::INT24 | t::LONG | t::LONGLONG => "SIGNED".to_string(),
        // A sum of maximum precision may already have been truncated.
        t::NEWDECIMAL if column.length <= DIGITS_MAX => {
            let marks = u32::from(column.decimals > 0) + u32::from(!is_unsigned);
            format!(
                "DECIMAL({}, {})",
                column.length.checked_sub(marks)?,
                column.decimals
            )
        }
        _ => return None,
    };
    // ZEROFILL padding would show in strings derived from the value.
    let is_plain = |v: &String| v.bytes().all(|b| b.is_ascii_digit() || b"-.".contains(&b));
    if column.flags & ZEROFILL_FLAG != 0 || !value.iter().all(is_plain) {
        return None;
    }
    // Negating such a constant gives a DECIMAL, but negating the subquery is an error.
    let has_negative = |v: &String| v.parse::<i64>().is_ok_and(|n| n != i64::MIN);
    if subquery.may_be_negated && column.kind != t::NEWDECIMAL && !value.iter().all(has_negative) {
        return None;
    }
    Some(match value {
        // Plain literals can be used for routing and predicate pushdown.
        Some(value) if subquery.is_bare => value,
        value => format!("CAST({} AS {kind})", value.as_deref().unwrap_or("NULL")),
    })
}
