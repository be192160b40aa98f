//! Detects a WHERE clause that requires one value of a unique key, whatever else it requires.

use super::{equality, point_lookup};
use crate::parse::tokens::is_any_word;
use catalog::Table;
use sql::LexMode;
use sql::cursor::{Cursor, is_op_at};
use sql::lexer::{Op, Token, TokenKind};
use sql::parse::top_level;

/// A longer condition is not examined.
const TOKENS_MAX: usize = 4_096;

/// True if a single-table UPDATE or DELETE without subqueries can match at most one row.
pub(crate) fn matches_one_row(table: &Table, text: &[u8], tokens: &[Token]) -> bool {
    let is = |at: usize, words: &[&str]| is_any_word(text, tokens[at], words);
    let mut outer = top_level(tokens);
    let Some(start) = outer.find(|at| is(*at, &["WHERE"])) else {
        return false;
    };
    let end = outer.find(|at| is(*at, &["ORDER", "LIMIT"]) || is_op_at(tokens, *at, Op::Semicolon));
    let condition = &tokens[start + 1..end.unwrap_or(tokens.len())];
    condition.len() <= TOKENS_MAX
        && point_lookup::has_whole_key(table, &required_values(text, condition))
}

/// Returns the columns and values of the equalities that every matching row satisfies.
fn required_values(text: &[u8], condition: &[Token]) -> Vec<(String, Token)> {
    let mut values = Vec::new();
    let mut terms = vec![condition];
    while let Some(term) = terms.pop() {
        let is = |at: usize, words: &[&str]| is_any_word(text, term[at], words);
        // These bind less tightly than AND, or have an AND of their own.
        let is_obstacle = |at: usize| {
            is(at, &["OR", "XOR", "BETWEEN", "CASE"])
                || matches!(term[at].kind, TokenKind::Op(Op::OrOr | Op::Assign))
        };
        if top_level(term).any(is_obstacle) {
            continue;
        }
        if let Some(and) = top_level(term).find(|at| is(*at, &["AND"])) {
            terms.extend([&term[..and], &term[and + 1..]]);
        } else if let [_, inner @ .., _] = term
            && top_level(term).eq([term.len() - 1])
        {
            terms.push(inner);
        } else {
            values.extend(single_value(Cursor::new(text, term, LexMode::default())));
        }
    }
    values
}

/// Reads a term that is `column = value` or, as Django deletes, `column IN (value)`.
fn single_value(mut term: Cursor<'_>) -> Option<(String, Token)> {
    let mut rest = term;
    if let Some(found) = equality(&mut rest) {
        return rest.at_end().then_some(found);
    }
    let column = term.column_name().filter(|_| term.eat("IN"))?;
    let [_, value, _] = *term.rest() else {
        return None;
    };
    (value.is_literal() || value.kind == TokenKind::Param).then_some((column, value))
}
