//! The exact defaults of FLOAT columns. SHOW CREATE TABLE rounds them to six digits, and ALTER TABLE stores
//! them rounded.

use crate::read;
use catalog::Capability;
use shard::{ServerConn, ShardError};
use sql::ident::quote_name;
use sql::shown_table::{ShownTable, TableItem};
use sql::splice::Splices;
use sql::{Flavor, Op};
use std::ops::Range;

struct FloatDefault {
    quoted_column: String,
    /// The position of the literal in the definition.
    bytes: Range<usize>,
    value: f64,
}

impl FloatDefault {
    /// `None` unless the column has a default that may be rounded.
    fn of(shown: &ShownTable<'_>, column: &TableItem) -> Option<Self> {
        let kind = column.details.start;
        // FLOAT(M, D) is shown with all its decimals.
        if !shown.is_word(kind, "FLOAT") || shown.is_op(kind + 1, Op::LParen) {
            return None;
        }
        let start = shown.find_word(column, "DEFAULT")? + 1;
        let end = start + 1 + usize::from(shown.is_op(start, Op::Minus));
        let literal = shown.slice(start..end).replace(['\'', ' '], "");
        let value: f64 = literal.parse().ok()?;
        (value != 0.0).then(|| Self {
            quoted_column: quote_name(&column.name),
            bytes: shown.bytes(start..end),
            value,
        })
    }
}

fn shown_defaults(create: &str) -> Vec<FloatDefault> {
    if !create.contains(" float ") {
        return Vec::new();
    }
    let Some(shown) = ShownTable::parse(create, Flavor::default()) else {
        return Vec::new();
    };
    let defaults = shown
        .columns()
        .filter_map(|column| FloatDefault::of(&shown, column));
    defaults.collect()
}

pub(crate) fn may_be_rounded(create: &str) -> bool {
    !shown_defaults(create).is_empty()
}

/// Reads the defaults of the quoted `table` that differ from those in its definition `create`.
async fn differing_defaults(
    conn: &mut ServerConn,
    table: &str,
    create: &str,
) -> Result<Vec<FloatDefault>, ShardError> {
    let shown = shown_defaults(create);
    if shown.is_empty() || !conn.has(Capability::NativeSql) {
        return Ok(Vec::new());
    }
    let columns = Vec::from_iter(shown.iter().map(|default| default.quoted_column.as_str()));
    let values = Vec::from_iter(
        columns
            .iter()
            .map(|column| format!("DEFAULT({column}) + 0e0")),
    );
    // The join supplies a row. Unless that is materialized, DEFAULT() is NULL for a NOT NULL column.
    let select = format!(
        "SELECT {} FROM (SELECT {} FROM (SELECT 1 AS __shardwright_one) AS __shardwright_row \
         LEFT JOIN {table} ON FALSE LIMIT 1) AS materialized LIMIT 1",
        values.join(", "),
        columns.join(", ")
    );
    let rows = read::rows(conn, &select).await?;
    let mut differing = Vec::new();
    for (at, default) in shown.into_iter().enumerate() {
        let Some(value) = rows
            .first()
            .and_then(|row| row.text(at).parse::<f64>().ok())
        else {
            return Err(conn.broken(format!("the FLOAT defaults of {table} could not be read")));
        };
        if (value as f32).to_bits() != (default.value as f32).to_bits() {
            differing.push(FloatDefault { value, ..default });
        }
    }
    Ok(differing)
}

/// Replaces the rounded defaults in `create`, the definition of the quoted `table`.
pub(crate) async fn with_exact_defaults(
    conn: &mut ServerConn,
    table: &str,
    create: &str,
) -> Result<String, ShardError> {
    let mut splices = Splices::default();
    for default in differing_defaults(conn, table, create).await? {
        splices.replace(default.bytes, format!("'{:e}'", default.value));
    }
    Ok(String::from_utf8_lossy(&splices.apply(create.as_bytes())).into_owned())
}

/// Returns the clauses that keep an ALTER TABLE of the quoted `table` from rounding its defaults. Each starts
/// with a comma.
pub async fn preserving_clauses(conn: &mut ServerConn, table: &str) -> Result<String, ShardError> {
    if !conn.has(Capability::NativeSql) {
        return Ok(String::new());
    }
    let create = conn.table_definition(table).await?;
    let defaults = differing_defaults(conn, table, &create).await?;
    let clauses = defaults.iter().map(|default| {
        format!(
            ", ALTER {} SET DEFAULT {:e}",
            default.quoted_column, default.value
        )
    });
    Ok(Vec::from_iter(clauses).concat())
}
