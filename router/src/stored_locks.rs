//! FOR UPDATE inside of a routine, a trigger, an event or a view. It runs inside one server, and would lock
//! reference rows there alone.

use crate::names::{named, stands_for_table};
use crate::traits::is_word;
use crate::views::shows_reference;
use catalog::Catalog;
use errors::{DdlError, ReadError};
use sql::{Op, Token, TokenKind};

/// Refuses a definition with a FOR UPDATE that may be for a reference table, or for a view of one.
pub fn check(
    catalog: &Catalog,
    database: Option<&str>,
    definition: (&[u8], &[Token]),
) -> Result<(), DdlError> {
    let table = locked_reference(catalog, database, definition);
    table.map_or(Ok(()), |table| Err(DdlError::StoredReferenceLock { table }))
}

/// The same for CREATE TEMPORARY TABLE ... SELECT, whose locks last as long as the transaction.
pub fn check_temporary(
    catalog: &Catalog,
    database: Option<&str>,
    statement: (&[u8], &[Token]),
) -> Result<(), ReadError> {
    let Some(table) = locked_reference(catalog, database, statement) else {
        return Ok(());
    };
    let block = "it makes a temporary table".to_string();
    Err(ReadError::ReferenceLock { table, block })
}

fn locked_reference(
    catalog: &Catalog,
    database: Option<&str>,
    (text, tokens): (&[u8], &[Token]),
) -> Option<String> {
    let is = |at: usize, word: &[u8]| is_word(text, tokens[at], word);
    let mut clauses = (1..tokens.len()).filter(|at| is(at - 1, b"FOR") && is(*at, b"UPDATE"));
    clauses.find_map(|at| {
        let part = locked_part(text, &tokens[..at - 1]);
        let names = named(catalog, database, text, &table_names(text, &part));
        let table = names.tables.iter().find(|t| shows_reference(catalog, t))?;
        Some(table.name.to_string())
    })
}

/// The names that stand where a table may: columns and variables are often called as reference tables are.
fn table_names(text: &[u8], tokens: &[Token]) -> Vec<Token> {
    let is = |at: usize, word: &[u8]| is_word(text, tokens[at], word);
    let is_op = |at: usize, op| tokens.get(at).map(|t| t.kind) == Some(TokenKind::Op(op));
    let (mut names, mut is_in_from, mut around) = (Vec::new(), false, Vec::new());
    for at in 1..tokens.len() {
        let before = at - 1;
        if is_op(before, Op::LParen) {
            around.push(std::mem::take(&mut is_in_from));
        } else if is_op(before, Op::RParen) {
            is_in_from = around.pop().unwrap_or(false);
        } else if is(before, b"FROM") || is(before, b"JOIN") {
            is_in_from = true;
        } else if is(before, b"WHERE") || is(before, b"SELECT") {
            is_in_from = false;
        }
        // A list of tables goes on behind any condition or index hint.
        let may_be_table = is_in_from && is_op(before, Op::Comma)
            || is(before, b"OJ")
            || stands_for_table(text, tokens, at) && !is(before, b"INTO");
        if may_be_table {
            let length = if is_op(at + 1, Op::Dot) { 3 } else { 1 };
            names.extend(tokens[at..].iter().take(length));
        }
    }
    names
}

/// The tokens of the SELECT that ends with these, without its subqueries in conditions and values, which its
/// clause does not lock. Behind a UNION or a parenthesis they are those of the whole query.
fn locked_part(text: &[u8], tokens: &[Token]) -> Vec<Token> {
    let is = |at: usize, words: &[&str]| {
        let token = tokens.get(at);
        token.is_some_and(|t| words.iter().any(|w| is_word(text, *t, w.as_bytes())))
    };
    // For each open parenthesis from the right, how many tokens were taken in front of it.
    let (mut part, mut open, mut is_union) = (Vec::new(), Vec::new(), false);
    for (at, token) in tokens.iter().enumerate().rev() {
        part.push(*token);
        let before = at.wrapping_sub(1);
        match token.kind {
            TokenKind::Op(Op::Semicolon) => break,
            TokenKind::Op(Op::RParen) => open.push(part.len()),
            TokenKind::Op(Op::LParen) => {
                let Some(taken) = open.pop() else { break };
                let lists = [Op::Comma, Op::LParen, Op::RParen, Op::Semicolon, Op::Colon];
                let kind = tokens.get(before).map(|t| t.kind);
                let compares = matches!(kind, Some(TokenKind::Op(op)) if !lists.contains(&op));
                if is(at + 1, &["SELECT"]) && (compares || is(before, &["IN", "EXISTS"])) {
                    part.truncate(taken - 1);
                }
            }
            _ if open.is_empty() && is(at, &["SELECT"]) => {
                is_union |= is(before, &["UNION", "EXCEPT", "INTERSECT", "ALL", "DISTINCT"]);
                // Behind a parenthesis it may read the queries of a WITH.
                let has_with =
                    tokens.get(before).map(|t| t.kind) == Some(TokenKind::Op(Op::RParen));
                if !is_union && !has_with {
                    break;
                }
            }
            _ => {}
        }
    }
    part.reverse();
    part
}
