//! Refuses FOR UPDATE on reference tables inside a routine, trigger, event or view. Such code runs inside one
//! server and would lock the rows on that shard only.

use crate::analyze::table_references::referenced_tables;
use crate::analyze::views::reads_reference_table;
use crate::parse::tokens::{TablePositions, is_any_word_at, is_word};
use catalog::Catalog;
use errors::{DdlError, ReadError};
use sql::cursor::is_op_at;
use sql::ident::name_of;
use sql::{Op, Token, TokenKind};

/// Refuses a definition with a FOR UPDATE that may apply to a reference table, or to a view of one.
pub fn check(
    catalog: &Catalog,
    database: Option<&str>,
    definition: (&[u8], &[Token]),
) -> Result<(), DdlError> {
    let table = locked_reference(catalog, database, definition);
    table.map_or(Ok(()), |table| Err(DdlError::StoredReferenceLock { table }))
}

/// Makes the same check for CREATE TEMPORARY TABLE ... SELECT, whose locks are held until the transaction
/// ends.
pub fn check_temporary(
    catalog: &Catalog,
    database: Option<&str>,
    statement: (&[u8], &[Token]),
) -> Result<(), ReadError> {
    let Some(table) = locked_reference(catalog, database, statement) else {
        return Ok(());
    };
    let block = "it creates a temporary table".to_string();
    Err(ReadError::ReferenceLock { table, block })
}

/// True if a FOR UPDATE in the definition may apply to a table or view named `table`, which need not exist.
pub fn may_lock(text: &[u8], tokens: &[Token], table: &str) -> bool {
    let mut names = locked_names(text, tokens).flatten();
    names.any(|name| name_of(text, name).is_some_and(|n| n.eq_ignore_ascii_case(table)))
}

/// For each FOR UPDATE clause, the identifiers of the tables that it may lock.
fn locked_names(text: &[u8], tokens: &[Token]) -> impl Iterator<Item = Vec<Token>> {
    let is = |at: usize, word: &[u8]| is_word(text, tokens[at], word);
    let clauses = (1..tokens.len()).filter(move |at| is(at - 1, b"FOR") && is(*at, b"UPDATE"));
    clauses.map(|at| table_names(text, &locked_part(text, &tokens[..at - 1])))
}

fn locked_reference(
    catalog: &Catalog,
    database: Option<&str>,
    (text, tokens): (&[u8], &[Token]),
) -> Option<String> {
    locked_names(text, tokens).find_map(|locked| {
        let names = referenced_tables(catalog, database, text, &locked);
        let table = names
            .tables
            .iter()
            .find(|t| reads_reference_table(catalog, t))?;
        Some(table.name.to_string())
    })
}

/// The identifiers in table positions. Columns and variables often share the names of reference tables.
fn table_names(text: &[u8], tokens: &[Token]) -> Vec<Token> {
    let positions = TablePositions::new(text, tokens);
    let is = |at: usize, word: &[u8]| is_word(text, tokens[at], word);
    let is_op = |at: usize, op| is_op_at(tokens, at, op);
    let mut names = Vec::new();
    let mut is_in_from = false;
    let mut around = Vec::new();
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
        // A table list continues after any join condition or index hint.
        let may_be_table = is_in_from && is_op(before, Op::Comma)
            || is(before, b"OJ")
            || positions.contains(at) && !is(before, b"INTO");
        if may_be_table {
            let length = if is_op(at + 1, Op::Dot) { 3 } else { 1 };
            names.extend(tokens[at..].iter().take(length));
        }
    }
    names
}

/// The tokens of the SELECT that ends at the end of `tokens`, without the subqueries in conditions and
/// values, which its locking clause does not cover. After a UNION or a parenthesis, the tokens of the whole
/// query.
fn locked_part(text: &[u8], tokens: &[Token]) -> Vec<Token> {
    let is = |at: usize, words: &[&str]| is_any_word_at(text, tokens, at, words);
    // For each parenthesis still open when scanning from the right, the number of tokens taken before it.
    let mut part = Vec::new();
    let mut open = Vec::new();
    let mut is_union = false;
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
                // A SELECT after a parenthesis may read CTEs.
                let has_with = is_op_at(tokens, before, Op::RParen);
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
