//! Definitions from which the same table can be made again. SHOW CREATE TABLE has a `?` for each letter
//! beyond utf8mb3 in values of ENUM and SET, in defaults (MariaDB) and in expressions (MySQL), and MariaDB
//! shows the bytes of a binary default raw. What is not shown is asked for, and written in hexadecimal.

use crate::shadow::Definition;
use crate::shown::{is_permanent_table, is_temporary_table};
use crate::{read, with_backticks};
use catalog::TableName;
use shard::{ServerConn, ShardError};
use sql::ident::{quote_name, quote_qualified};
use sql::literal::unescape;
use sql::splice::Splices;
use sql::{Flavor, LexMode, Lexed, Op, TokenKind};
use std::ops::Range;

/// A temporary table with one column of another, beside that one.
const PROBE: &str = "__shardwright_shown";

/// False if a definition says all: usually, and then no server needs to be asked.
pub fn may_be_inexact(create: &str) -> bool {
    let signs = ['?', char::REPLACEMENT_CHARACTER];
    if !create.contains(signs) {
        return false;
    }
    let Ok(lexed) = Lexed::new(create.as_bytes(), LexMode::default(), Flavor::default()) else {
        return true;
    };
    let (text, tokens) = (create, &lexed.tokens[..]);
    let d = Definition { text, tokens };
    // A server stores comments as it shows them.
    let is_comment = |at: usize| (at.saturating_sub(2)..at).any(|w| d.is_word(w, "COMMENT"));
    let mut texts = (0..tokens.len()).filter(|at| tokens[*at].kind == TokenKind::Str);
    texts.any(|at| !is_comment(at) && d.slice(at..at + 1).contains(signs))
}

/// Sets up a connection that does nothing but ask for definitions, and waits `wait_s` for a locked table.
pub async fn set_up(conn: &mut ServerConn, wait_s: u32) -> Result<(), ShardError> {
    let set = format!("SET NAMES utf8mb4, sql_mode = '', lock_wait_timeout = {wait_s}");
    conn.run(&set).await.map(drop)
}

/// The CREATE statement of a table, or of a temporary one that hides it, with names in backticks. The
/// connection may have to make a temporary table for it.
pub async fn definition(conn: &mut ServerConn, name: &TableName) -> Result<String, ShardError> {
    let table = name.quoted();
    let shown = with_backticks(conn.table_definition(&table).await?);
    let is_table = is_permanent_table(&shown) || is_temporary_table(&shown);
    if !is_table || !may_be_inexact(&shown) {
        return Ok(shown);
    }
    let before = read::rows(conn, "SELECT @@character_set_results").await?;
    let before = before.first().and_then(|r| r.get(0));
    conn.run("SET character_set_results = binary").await?;
    let answer = conn.run(&format!("SHOW CREATE TABLE {table}")).await;
    let before = before.as_deref().unwrap_or("NULL");
    conn.run(&format!("SET character_set_results = {before}"))
        .await?;
    let (_, rows) = answer?.rows().map_err(|e| conn.broken(e))?;
    let raw = rows.into_iter().flatten().nth(1).flatten();
    let text = raw.and_then(|raw| as_text(&raw));
    let text = text.ok_or_else(|| conn.broken(format!("the definition of {name} is no text")))?;
    with_values(conn, name, &with_backticks(text)).await
}

/// With literals in hexadecimal that are not UTF-8.
fn as_text(raw: &[u8]) -> Option<String> {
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
            let digits: String = bytes.iter().map(|b| format!("{b:02X}")).collect();
            splices.replace(token.range(), format!(" x'{digits}'"));
        }
    }
    String::from_utf8(splices.apply(raw)).ok()
}

/// A CREATE statement with columns of a table or view, with the values and defaults that they have there.
pub async fn with_values(
    conn: &mut ServerConn,
    name: &TableName,
    create: &str,
) -> Result<String, ShardError> {
    let unread = format!("the definition of {name} could not be read");
    let lexed = Lexed::new(create.as_bytes(), LexMode::default(), Flavor::default());
    let lexed = lexed.map_err(|_| conn.broken(&unread))?;
    let (text, tokens) = (create, &lexed.tokens[..]);
    let d = Definition { text, tokens };
    let (items, _) = d.items().ok_or_else(|| conn.broken(&unread))?;
    let mut splices = Splices::default();
    for item in items.into_iter().filter(|i| d.is_column(i)) {
        let (column, doubts) = (d.name(item.start), doubts(&d, item));
        let Some(column) = column.filter(|_| !doubts.is_empty()) else {
            continue;
        };
        let values = values(conn, (name, &column), &doubts).await?;
        if values.len() != doubts.len() {
            return Err(conn.broken(&unread));
        }
        for ((at, _), digits) in doubts.iter().zip(values) {
            splices.replace(tokens[*at].range(), format!("x'{digits}'"));
        }
    }
    Ok(String::from_utf8_lossy(&splices.apply(create.as_bytes())).into_owned())
}

/// Literals of a column that may stand for others: each token, with what stores its value in an INSERT.
fn doubts(d: &Definition<'_>, item: Range<usize>) -> Vec<(usize, String)> {
    let is = |word| d.is_word(item.start + 1, word);
    let is_literal = |at: &usize| matches!(d.tokens[*at].kind, TokenKind::Str | TokenKind::Hex);
    let has_sign = |at: usize| d.slice(at..at + 1).contains('?');
    let mut out = Vec::new();
    if is("ENUM") || is("SET") {
        let is_inside = |at: &usize| d.tokens[*at].kind != TokenKind::Op(Op::RParen);
        let members = item.clone().take_while(is_inside).filter(is_literal);
        for (n, at) in members.enumerate().filter(|(_, at)| has_sign(*at)) {
            let number = match is("SET") {
                true => 1u64.checked_shl(n as u32).unwrap_or(0),
                false => n as u64 + 1,
            };
            out.push((at, number.to_string()));
        }
    } else if !is("CHAR") && !is("VARCHAR") {
        // The default of a long text is an expression, and shown as one.
        return out;
    }
    let default = item.skip(1).find(|at| d.is_word(at - 1, "DEFAULT"));
    let default = default.filter(|at| is_literal(at) && (has_sign(*at) || !out.is_empty()));
    out.extend(default.map(|at| (at, "DEFAULT".to_string())));
    out
}

/// The bytes that a column stores for these, in hexadecimal. Only a copy of the column can be asked.
async fn values(
    conn: &mut ServerConn,
    (name, column): (&TableName, &str),
    doubts: &[(usize, String)],
) -> Result<Vec<String>, ShardError> {
    let [probe, table] = [PROBE, &name.table].map(|t| quote_qualified(&name.database, t));
    let column = quote_name(column);
    // Servers may insist on a primary key.
    let select = format!("SELECT 0 AS n, {column} AS v FROM {table} LIMIT 0");
    let create = format!("CREATE TEMPORARY TABLE {probe} (PRIMARY KEY (n)) {select}");
    conn.run(&create).await?;
    let rows = doubts.iter().map(|(at, value)| format!("({at}, {value})"));
    let rows = Vec::from_iter(rows).join(", ");
    let asked = async {
        conn.run(&format!("INSERT INTO {probe} (n, v) VALUES {rows}"))
            .await?;
        // With a limit of its own: the session's may be lower.
        let limit = doubts.len();
        let select = format!("SELECT HEX(CAST(v AS BINARY)) FROM {probe} ORDER BY n LIMIT {limit}");
        read::rows(conn, &select).await
    };
    let asked = asked.await;
    conn.run(&format!("DROP TEMPORARY TABLE {probe}")).await?;
    Ok(asked?.iter().map(|row| row.text(0)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_question_in_a_comment_costs_nothing() {
        let plain = "CREATE TABLE `t?` (`a` int COMMENT 'why?') COMMENT='why?'";
        assert!(!may_be_inexact(plain));
        assert!(may_be_inexact(&plain.replace("int", "enum('?')")));
    }

    #[test]
    fn raw_bytes_become_digits() {
        let raw =
            b"CREATE TABLE `t` (`b` binary(3) DEFAULT '\xff\\0''', `c` char(1) DEFAULT '\xc3\xa9')";
        let text = "CREATE TABLE `t` (`b` binary(3) DEFAULT  x'FF0027', `c` char(1) DEFAULT 'é')";
        assert_eq!(as_text(raw).as_deref(), Some(text));
    }
}
