//! Exact table definitions, from which an identical table can be created.
//!
//! SHOW CREATE TABLE prints `?` for each character outside utf8mb3 in ENUM and SET members, in defaults
//! (MariaDB) and in expressions (MySQL), and MariaDB prints binary defaults as raw bytes. This module queries
//! the real values and writes them as hexadecimal literals.

use crate::show_create::{is_permanent_table, is_temporary_table};
use crate::{float_defaults, read, with_backticks};
use catalog::TableName;
use shard::{ServerConn, ShardError};
use sql::ident::{quote_name, quote_qualified};
use sql::literal::{hex_bytes, unescape};
use sql::shown_table::{ShownTable, TableItem};
use sql::splice::Splices;
use sql::{Flavor, LexMode, Lexed, Op, TokenKind};

/// Name of the temporary table that copies one column of a table, in the same database.
const PROBE_TABLE: &str = "__shardwright_shown";

/// Returns false if the SHOW CREATE TABLE output is certainly exact. This is the usual case, and needs no
/// further queries.
pub fn may_be_inexact(create: &str) -> bool {
    may_lack_characters(create) || float_defaults::may_be_rounded(create)
}

fn may_lack_characters(create: &str) -> bool {
    let placeholders = ['?', char::REPLACEMENT_CHARACTER];
    if !create.contains(placeholders) {
        return false;
    }
    let Some(shown) = ShownTable::parse(create, Flavor::default()) else {
        return true;
    };
    let tokens = &shown.tokens;
    // Comments are stored exactly as they are shown.
    let is_comment = |at: usize| (at.saturating_sub(2)..at).any(|w| shown.is_word(w, "COMMENT"));
    let mut texts = (0..tokens.len()).filter(|at| tokens[*at].kind == TokenKind::Str);
    texts.any(|at| !is_comment(at) && shown.slice(at..at + 1).contains(placeholders))
}

/// Configures a connection that is used only to read definitions. It waits up to `wait_s` seconds for a
/// locked table.
pub async fn configure_connection(conn: &mut ServerConn, wait_s: u32) -> Result<(), ShardError> {
    let set = format!("SET NAMES utf8mb4, sql_mode = '', lock_wait_timeout = {wait_s}");
    conn.run(&set).await.map(drop)
}

/// Returns the exact CREATE statement of a table, or of the temporary table that hides it, with names in
/// backticks. The connection may need the privilege to create a temporary table.
pub async fn definition(conn: &mut ServerConn, name: &TableName) -> Result<String, ShardError> {
    let create = rounded_definition(conn, name).await?;
    float_defaults::with_exact_defaults(conn, &name.quoted(), &create).await
}

/// Like [`definition`], but with FLOAT defaults rounded, as CREATE TABLE ... LIKE rounds them.
pub async fn rounded_definition(
    conn: &mut ServerConn,
    name: &TableName,
) -> Result<String, ShardError> {
    let table = name.quoted();
    let shown = with_backticks(conn.table_definition(&table).await?);
    let is_table = is_permanent_table(&shown) || is_temporary_table(&shown);
    if !is_table || !may_lack_characters(&shown) {
        return Ok(shown);
    }
    let before = read::rows(conn, "SELECT @@character_set_results").await?;
    let before = before.first().and_then(|r| r.get(0));
    conn.run("SET character_set_results = binary").await?;
    let response = conn.run(&format!("SHOW CREATE TABLE {table}")).await;
    let before = before.as_deref().unwrap_or("NULL");
    conn.run(&format!("SET character_set_results = {before}"))
        .await?;
    let (_, rows) = response?.rows().map_err(|e| conn.broken(e))?;
    let raw = rows.into_iter().flatten().nth(1).flatten();
    let text = raw.and_then(|raw| decode_definition(&raw));
    let text =
        text.ok_or_else(|| conn.broken(format!("the definition of {name} is not valid UTF-8")))?;
    with_exact_literals(conn, name, &with_backticks(text)).await
}

/// Decodes a definition, rewriting literals that are not valid UTF-8 as hexadecimal.
fn decode_definition(raw: &[u8]) -> Option<String> {
    let mode = LexMode {
        ansi_quotes: true,
        ..LexMode::default()
    };
    let lexed = Lexed::new(raw, mode, Flavor::default()).ok()?;
    let mut splices = Splices::default();
    for token in lexed.tokens.iter().filter(|t| t.kind == TokenKind::Str) {
        let literal = raw.get(token.range())?;
        if std::str::from_utf8(literal).is_err() {
            let bytes = unescape(literal, mode)?;
            splices.replace(token.range(), format!(" {}", hex_bytes(bytes)));
        }
    }
    String::from_utf8(splices.apply(raw)).ok()
}

/// Replaces the possibly inexact ENUM and SET members and defaults in `create` with the real values from the
/// columns of the table or view `name`.
pub async fn with_exact_literals(
    conn: &mut ServerConn,
    name: &TableName,
    create: &str,
) -> Result<String, ShardError> {
    let unreadable = format!("the definition of {name} could not be read");
    let shown =
        ShownTable::parse(create, Flavor::default()).ok_or_else(|| conn.broken(&unreadable))?;
    let mut splices = Splices::default();
    let columns = Vec::from_iter(shown.columns());
    for column in columns {
        let suspect_literals = suspect_literals(&shown, column);
        if suspect_literals.is_empty() {
            continue;
        }
        let values = values(conn, name, &column.name, &suspect_literals).await?;
        if values.len() != suspect_literals.len() {
            return Err(conn.broken(&unreadable));
        }
        for ((at, _), digits) in suspect_literals.iter().zip(values) {
            splices.replace(
                shown.tokens[*at].range(),
                format!("x'{}'", digits.to_ascii_lowercase()),
            );
        }
    }
    Ok(String::from_utf8_lossy(&splices.apply(create.as_bytes())).into_owned())
}

/// Finds the literals of a column that may be inexact. Returns each token index with the expression that
/// stores the real value in an INSERT.
fn suspect_literals(shown: &ShownTable<'_>, column: &TableItem) -> Vec<(usize, String)> {
    let is = |word| shown.is_word(column.details.start, word);
    let is_literal = |at: &usize| matches!(shown.tokens[*at].kind, TokenKind::Str | TokenKind::Hex);
    let has_placeholder = |at: usize| shown.slice(at..at + 1).contains('?');
    let mut out = Vec::new();
    if is("ENUM") || is("SET") {
        let is_inside = |at: &usize| shown.tokens[*at].kind != TokenKind::Op(Op::RParen);
        let members = column
            .details
            .clone()
            .take_while(is_inside)
            .filter(is_literal);
        for (n, at) in members.enumerate().filter(|(_, at)| has_placeholder(*at)) {
            let number = if is("SET") {
                1u64.checked_shl(n as u32).unwrap_or(0)
            } else {
                n as u64 + 1
            };
            out.push((at, number.to_string()));
        }
    } else if !is("CHAR") && !is("VARCHAR") {
        // The default of a TEXT column is an expression and is shown as one.
        return out;
    }
    let default = shown.find_word(column, "DEFAULT").map(|at| at + 1);
    let default = default.filter(|at| is_literal(at) && (has_placeholder(*at) || !out.is_empty()));
    out.extend(default.map(|at| (at, "DEFAULT".to_string())));
    out
}

/// Returns the bytes that the column stores for each expression, in hexadecimal. They can only be obtained by
/// inserting into a copy of the column.
async fn values(
    conn: &mut ServerConn,
    name: &TableName,
    column: &str,
    suspect_literals: &[(usize, String)],
) -> Result<Vec<String>, ShardError> {
    let [probe, table] = [PROBE_TABLE, &name.table].map(|t| quote_qualified(&name.database, t));
    let column = quote_name(column);
    // The server may require a primary key.
    let select = format!("SELECT 0 AS n, {column} AS v FROM {table} LIMIT 0");
    let create = format!("CREATE TEMPORARY TABLE {probe} (PRIMARY KEY (n)) {select}");
    conn.create_internal_table(&create).await?;
    let rows = suspect_literals
        .iter()
        .map(|(at, value)| format!("({at}, {value})"));
    let rows = Vec::from_iter(rows).join(", ");
    let result = async {
        conn.run(&format!("INSERT INTO {probe} (n, v) VALUES {rows}"))
            .await?;
        // The explicit LIMIT overrides the session's, which may be lower.
        let limit = suspect_literals.len();
        let select = format!("SELECT HEX(CAST(v AS BINARY)) FROM {probe} ORDER BY n LIMIT {limit}");
        read::rows(conn, &select).await
    };
    let result = result.await;
    conn.run(&format!("DROP TEMPORARY TABLE {probe}")).await?;
    Ok(result?.iter().map(|row| row.text(0)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn question_mark_in_a_comment_is_exact() {
        let plain = "CREATE TABLE `t?` (`a` int COMMENT 'why?') COMMENT='why?'";
        assert!(!may_be_inexact(plain));
        assert!(may_be_inexact(&plain.replace("int", "enum('?')")));
    }

    #[test]
    fn raw_bytes_become_hex_literals() {
        let raw =
            b"CREATE TABLE `t` (`b` binary(3) DEFAULT '\xff\\0''', `c` char(1) DEFAULT '\xc3\xa9')";
        let text = "CREATE TABLE `t` (`b` binary(3) DEFAULT  x'ff0027', `c` char(1) DEFAULT 'é')";
        assert_eq!(decode_definition(raw).as_deref(), Some(text));
    }
}
