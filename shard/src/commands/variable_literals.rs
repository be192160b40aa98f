//! Reads variables from a server as SQL literals that reproduce their values on any connection.

use crate::{ServerConn, ShardError, TextRow};
use errors::number::{
    ER_INCORRECT_GLOBAL_LOCAL_VAR, ER_PARSE_ERROR, ER_UNKNOWN_SYSTEM_VARIABLE,
    ER_UNRESOLVED_HINT_NAME, ER_WARN_UNKNOWN_QB_NAME,
};
use sql::ident::quote_name;
use sql::literal::hex_string;
use sql::parameters::ParameterValue;
use wire::charset::charset_of;
use wire::column::{ResultColumn, column_type as t};

/// The UNSIGNED column flag.
const UNSIGNED: u16 = 32;
const NO_ROW: &str = "the query for variables returned no valid row";

/// A variable and the literal of its value; user variables begin with @.
pub type VariableValue = (String, String);

/// Reads session variables by their names.
pub async fn system_variables(
    conn: &mut ServerConn,
    names: &[String],
) -> Result<Vec<VariableValue>, ShardError> {
    variables_with_hints(conn, "", names).await
}

/// Reads session variables under the MySQL optimizer hints in `comment`. Returns `None` if the server rejects
/// a hint.
pub async fn hinted_variables(
    conn: &mut ServerConn,
    comment: &str,
    names: &[String],
) -> Result<Option<Vec<VariableValue>>, ShardError> {
    // Other hints may name query blocks and tables that this statement lacks.
    const UNRESOLVED: [u16; 2] = [ER_WARN_UNKNOWN_QB_NAME, ER_UNRESOLVED_HINT_NAME];
    const NO_VARIABLE: [u16; 3] = [
        ER_PARSE_ERROR,
        ER_UNKNOWN_SYSTEM_VARIABLE,
        ER_INCORRECT_GLOBAL_LOCAL_VAR,
    ];
    conn.plan_no_warnings();
    let values = match variables_with_hints(conn, comment, names).await {
        Err(ShardError::Server { err, .. }) if NO_VARIABLE.contains(&err.code) => return Ok(None),
        values => values?,
    };
    let warnings = conn.warnings().await?;
    let is_taken = warnings
        .iter()
        .all(|w| UNRESOLVED.contains(&w.code.parse::<u16>().unwrap_or(0)));
    Ok(is_taken.then_some(values))
}

async fn variables_with_hints(
    conn: &mut ServerConn,
    comment: &str,
    names: &[String],
) -> Result<Vec<VariableValue>, ShardError> {
    let mut list: Vec<_> = names
        .iter()
        .map(|n| format!("@@session.{}", quote_name(n)))
        .collect();
    match list.first_mut() {
        Some(first) => first.insert_str(0, comment),
        None => return Ok(Vec::new()),
    }
    let row = one_row(conn, &list, "", list.len()).await?;
    let (columns, row) = row.ok_or_else(|| conn.broken(NO_ROW))?;
    let values = row.into_iter().zip(&columns);
    let literals = values.map(|(cell, column)| system_literal(cell, column));
    Ok(names.iter().cloned().zip(literals).collect())
}

/// Reads user variables by their names (without @).
pub async fn user_variables(
    conn: &mut ServerConn,
    names: &[String],
) -> Result<Vec<VariableValue>, ShardError> {
    let read = user_variables_where(conn, names, "").await?;
    read.ok_or_else(|| conn.broken(NO_ROW))
}

/// Reads user variables by name, or returns `None` if their values total more than `bytes_max`.
pub async fn user_variables_within(
    conn: &mut ServerConn,
    names: &[String],
    bytes_max: usize,
) -> Result<Option<Vec<VariableValue>>, ShardError> {
    let length = |n: &String| format!("IFNULL(LENGTH(@{}), 0) + ", quote_name(n));
    let sum: String = names.iter().map(length).collect();
    user_variables_where(
        conn,
        names,
        &format!("FROM DUAL WHERE {sum}0 <= {bytes_max}"),
    )
    .await
}

async fn user_variables_where(
    conn: &mut ServerConn,
    names: &[String],
    condition: &str,
) -> Result<Option<Vec<VariableValue>>, ShardError> {
    if names.is_empty() {
        return Ok(Some(Vec::new()));
    }
    let item = |n: &String| {
        let v = format!("@{}", quote_name(n));
        format!("{v}, HEX({v}), COLLATION({v})")
    };
    let list: Vec<_> = names.iter().map(item).collect();
    let Some((columns, row)) = one_row(conn, &list, condition, 3 * list.len()).await? else {
        return Ok(None);
    };
    let mut cells = row.into_iter();
    let mut out = Vec::new();
    for (name, column) in names.iter().zip(columns.iter().step_by(3)) {
        let mut next = || cells.next().flatten();
        let value = next();
        let hex = next();
        let collation = next();
        let literal = user_literal(value, hex, collation, column);
        out.push((format!("@{name}"), literal));
    }
    Ok(Some(out))
}

async fn one_row(
    conn: &mut ServerConn,
    list: &[String],
    condition: &str,
    width: usize,
) -> Result<Option<(Vec<ResultColumn>, TextRow)>, ShardError> {
    // The session's sql_select_limit may be 0.
    let sql = format!("SELECT {} {condition} LIMIT 1", list.join(", "));
    let response = conn.run(&sql).await?;
    let (columns, rows) = response.rows().map_err(|e| conn.broken(e))?;
    match rows.into_iter().next() {
        Some(row) if row.len() == width && columns.len() == row.len() => Ok(Some((columns, row))),
        Some(_) => Err(conn.broken(NO_ROW)),
        None => Ok(None),
    }
}

fn is_number(kind: u8) -> bool {
    matches!(
        kind,
        t::DECIMAL..=t::DOUBLE | t::LONGLONG | t::INT24 | t::NEWDECIMAL
    )
}

/// Returns true if `literal` is the NULL of a user variable, of any type.
pub fn is_null_literal(literal: &str) -> bool {
    ["NULL", "CAST(NULL ", "CONVERT(NULL "]
        .iter()
        .any(|n| literal.starts_with(n))
}

/// Returns true if `text` needs no escaping in a string literal under any sql_mode and character set.
fn is_plain(text: &[u8]) -> bool {
    let plain = |b: &u8| (0x20..0x7f).contains(b) && !matches!(b, b'\'' | b'"' | b'\\' | b'`');
    text.iter().all(plain)
}

fn system_literal(cell: Option<Vec<u8>>, column: &ResultColumn) -> String {
    let Some(bytes) = cell else {
        return "NULL".to_string();
    };
    // The client may have requested UTF-16 results; system variable values are ASCII.
    let bytes: Vec<u8> = bytes.into_iter().filter(|b| *b != 0).collect();
    let text = String::from_utf8_lossy(&bytes);
    if !is_plain(&bytes) {
        let charset = charset_of(column.collation).unwrap_or("utf8mb4");
        hex_string(charset, &bytes)
    } else if is_number(column.kind) {
        text.into_owned()
    } else {
        format!("'{text}'")
    }
}

/// Builds a literal that preserves a user variable's type: a double has an exponent, a decimal has a point,
/// and a string has its character set and collation.
fn user_literal(
    value: Option<Vec<u8>>,
    hex: Option<Vec<u8>>,
    collation: Option<Vec<u8>>,
    column: &ResultColumn,
) -> String {
    let (Some(value), Some(hex)) = (value, hex) else {
        return typed_null(column, &collation.unwrap_or_default());
    };
    let text = || plain_name(&String::from_utf8_lossy(&value));
    match column.kind {
        t::LONGLONG if column.flags & UNSIGNED != 0 => format!("CAST({} AS UNSIGNED)", text()),
        t::DOUBLE | t::FLOAT if value.contains(&b'e') => text(),
        t::DOUBLE | t::FLOAT => format!("{}e0", text()),
        t::NEWDECIMAL | t::DECIMAL if !value.contains(&b'.') => format!("{}.", text()),
        kind if is_number(kind) => text(),
        _ => {
            let collation = collation.unwrap_or_default();
            let collation = String::from_utf8_lossy(&collation);
            string_literal(&String::from_utf8_lossy(&hex), &collation)
        }
    }
}

/// Converts a user variable's column definition and value into a statement parameter.
pub(super) fn parameter(
    column: &ResultColumn,
    value: Option<Vec<u8>>,
    is_binary: bool,
) -> ParameterValue {
    match value {
        None => ParameterValue::Literal("NULL".into()),
        Some(digits) if column.kind == t::LONGLONG && column.flags & UNSIGNED != 0 => {
            ParameterValue::Unsigned(String::from_utf8_lossy(&digits).into_owned())
        }
        number @ Some(_) if is_number(column.kind) => {
            ParameterValue::Literal(user_literal(number, Some(Vec::new()), None, column).into())
        }
        Some(bytes) if is_binary => ParameterValue::Bytes(bytes),
        Some(text) => ParameterValue::Text(text),
    }
}

/// Builds a typed NULL, since a NULL variable still has a type.
fn typed_null(column: &ResultColumn, collation: &[u8]) -> String {
    let kind = match column.kind {
        t::LONGLONG if column.flags & UNSIGNED != 0 => "UNSIGNED",
        t::DOUBLE | t::FLOAT => "DOUBLE",
        t::NEWDECIMAL | t::DECIMAL => "DECIMAL",
        kind if is_number(kind) => "SIGNED",
        _ => return null_string(&plain_name(&String::from_utf8_lossy(collation))),
    };
    format!("CAST(NULL AS {kind})")
}

/// Builds a NULL string with this collation. A variable that was never set is binary.
fn null_string(collation: &str) -> String {
    match collation.split('_').next() {
        None | Some("" | "binary") => "NULL".to_string(),
        Some(charset) => format!("CONVERT(NULL USING {charset}) COLLATE {collation}"),
    }
}

/// Strips NUL characters, which appear if the client requested UTF-16 results.
fn plain_name(name: &str) -> String {
    name.chars().filter(|c| *c != '\0').collect()
}

/// Returns the value of a literal that this module has made of an integer or of ASCII text.
pub fn literal_text(literal: &str) -> Option<String> {
    match literal.split('\'').nth(1) {
        Some(digits) => String::from_utf8(hex::decode(digits).ok()?).ok(),
        None if literal.contains("NULL") => None,
        None => Some(literal.trim_matches(|c: char| !c.is_ascii_digit()).into()),
    }
}

fn string_literal(hex: &str, collation: &str) -> String {
    let collation = plain_name(collation);
    let charset = collation.split('_').next().unwrap_or_default();
    let hex: String = hex.chars().filter(|c| *c != '\0').collect();
    match charset {
        "" | "binary" => format!("_binary x'{hex}'"),
        _ => format!("_{charset} x'{hex}' COLLATE {collation}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn column(kind: u8, flags: u16) -> ResultColumn {
        ResultColumn {
            kind,
            flags,
            ..ResultColumn::text("c", 1)
        }
    }

    fn of(kind: u8, flags: u16, value: &str) -> String {
        let some = |s: &str| Some(s.as_bytes().to_vec());
        let hex = hex::encode(value.as_bytes());
        let collation = some("latin1_swedish_ci");
        user_literal(some(value), some(&hex), collation, &column(kind, flags))
    }

    #[test]
    fn literals_keep_types() {
        assert_eq!(of(t::LONGLONG, 0, "-7"), "-7");
        assert_eq!(of(t::LONGLONG, UNSIGNED, "7"), "CAST(7 AS UNSIGNED)");
        assert_eq!(of(t::DOUBLE, 0, "0.5"), "0.5e0");
        assert_eq!(of(t::DOUBLE, 0, "1e30"), "1e30");
        assert_eq!(of(t::NEWDECIMAL, 0, "5"), "5.");
        assert_eq!(of(t::NEWDECIMAL, 0, "3.333"), "3.333");
        let text = "_latin1 x'612762' COLLATE latin1_swedish_ci";
        assert_eq!(of(t::VARCHAR, 0, "a'b"), text);
        let nothing = |kind, collation: &str| {
            let collation = Some(collation.as_bytes().to_vec());
            user_literal(None, None, collation, &column(kind, 0))
        };
        assert_eq!(nothing(t::LONGLONG, "binary"), "CAST(NULL AS SIGNED)");
        assert_eq!(nothing(t::LONG_BLOB, "binary"), "NULL");
        let text = "CONVERT(NULL USING latin1) COLLATE latin1_german1_ci";
        assert_eq!(nothing(t::LONG_BLOB, "latin1_german1_ci"), text);
    }

    #[test]
    fn values_of_variables_read_the_same_under_every_sql_mode() {
        let text = |s: &[u8]| system_literal(Some(s.to_vec()), &column(t::VARCHAR, 0));
        assert_eq!(text(b"ANSI_QUOTES"), "'ANSI_QUOTES'");
        assert_eq!(text(b"a\\'b"), "_utf8mb4 x'615c2762'");
        assert_eq!(text(b"\0g\0b\0k"), "'gbk'");
    }
}
