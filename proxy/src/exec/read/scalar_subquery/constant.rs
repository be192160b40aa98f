//! Combines per-shard aggregates and writes the result as a SQL constant of the aggregate's type.

use crate::exec::read::merge::decimal::Decimal;
use crate::exec::read::partial_aggregate::DIGITS_MAX;
use catalog::temporal::DateTime;
use router::plan::select::merge::SubqueryRoute;
use wire::column::{ResultColumn, column_type as t};

const UNSIGNED_FLAG: u16 = 1 << 5;

/// Combines the shards' non-NULL `values` into a constant. Returns `None` if no constant is exactly
/// equivalent.
pub(super) fn constant(
    (subquery, function): (&SubqueryRoute, &str),
    column: &ResultColumn,
    values: &[String],
) -> Option<String> {
    if subquery.is_temporal {
        temporal(function, column, values)
    } else {
        number((subquery, function), column, values)
    }
}

fn temporal(function: &str, column: &ResultColumn, values: &[String]) -> Option<String> {
    let (word, kind) = match column.kind {
        t::DATE => ("DATE", "DATE".to_string()),
        t::DATETIME => ("TIMESTAMP", format!("DATETIME({})", column.decimals)),
        _ => return None,
    };
    // The format has a fixed width, so string order is chronological.
    let value = match function {
        "MIN" => values.iter().min(),
        "MAX" => values.iter().max(),
        _ => return None,
    };
    match value {
        Some(value) => DateTime::parse(value).map(|_| format!("{word} '{value}'")),
        None => Some(format!("CAST(NULL AS {kind})")),
    }
}

fn number(
    (subquery, function): (&SubqueryRoute, &str),
    column: &ResultColumn,
    values: &[String],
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
    let is_plain = |text: &String, n: &Decimal| n.text() == text.as_bytes();
    let numbers = values
        .iter()
        .map(|v| Decimal::parse(v.as_bytes()).filter(|n| is_plain(v, n)));
    let numbers = numbers.collect::<Option<Vec<_>>>()?.into_iter();
    let value = match function {
        "MIN" => numbers.min_by(Decimal::compare),
        "MAX" => numbers.max_by(Decimal::compare),
        _ => numbers.reduce(|sum, n| sum.plus(&n)),
    };
    let value = value.map(|v| String::from_utf8_lossy(&v.text()).into_owned());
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
