//! Adapts forms of UPDATE and DELETE that sqlparser supports only with other keywords or in another order.

use super::{is_word, top_level};
use crate::cursor::is_op_at;
use crate::lexer::{Op, Token, TokenKind};

/// Returns token indexes in sqlparser's order: it expects the RETURNING of a DELETE before ORDER BY and
/// LIMIT.
pub(super) fn parser_order(text: &[u8], tokens: &[Token]) -> impl Iterator<Item = usize> {
    let is_clause = |i: usize, word: &[u8]| {
        is_word(text, tokens, i, word) && tokens[i - 1].kind != TokenKind::Op(Op::Dot)
    };
    let moved = || {
        let order =
            top_level(tokens).find(|i| is_clause(*i, b"ORDER") || is_clause(*i, b"LIMIT"))?;
        let returning = top_level(tokens).find(|i| *i > order && is_clause(*i, b"RETURNING"))?;
        let end =
            (returning..tokens.len()).find(|i| tokens[*i].kind == TokenKind::Op(Op::Semicolon));
        Some((order, returning, end.unwrap_or(tokens.len())))
    };
    let moved = is_word(text, tokens, 0, b"DELETE").then(moved).flatten();
    let (order, returning, end) = moved.unwrap_or_default();
    let tail = (returning..end).chain(order..returning);
    (0..order).chain(tail).chain(end..tokens.len())
}

/// Finds the commas between the tables of `UPDATE a, b SET`, which sqlparser supports only as joins. Returns
/// none if there is a RIGHT JOIN, which binds tighter than a comma.
pub(super) fn joining_commas(text: &[u8], tokens: &[Token]) -> Vec<usize> {
    let is = |i: usize, w: &[u8]| is_word(text, tokens, i, w);
    let verb = verb_at(text, tokens);
    let Some(set) = top_level(tokens)
        .find(|i| is(*i, b"SET"))
        .filter(|_| is(verb, b"UPDATE"))
    else {
        return Vec::new();
    };
    if (verb..set).any(|i| is(i, b"RIGHT")) {
        return Vec::new();
    }
    let comma = |i: &usize| *i > verb && tokens[*i].kind == TokenKind::Op(Op::Comma);
    top_level(tokens)
        .take_while(|i| *i < set)
        .filter(comma)
        .collect()
}

/// Finds the `.*` tokens after the targets of `DELETE a.* FROM` and `DELETE FROM a.* USING`.
pub(super) fn target_stars(text: &[u8], tokens: &[Token]) -> Vec<usize> {
    let is = |i: usize, w: &[u8]| is_word(text, tokens, i, w);
    let first = |w: &[u8]| top_level(tokens).find(|i| is(*i, w));
    let verb = verb_at(text, tokens);
    let Some(from) = first(b"FROM").filter(|_| is(verb, b"DELETE")) else {
        return Vec::new();
    };
    let op = |i: usize, op| is_op_at(tokens, i, op);
    let condition = first(b"WHERE").unwrap_or(tokens.len());
    // The USING of a join is followed by a parenthesized column list.
    let end = first(b"USING").filter(|u| *u < condition && !op(u + 1, Op::LParen));
    let dots = (verb..end.unwrap_or(from)).filter(|i| op(*i, Op::Dot) && op(i + 1, Op::Star));
    dots.flat_map(|i| [i, i + 1]).collect()
}

/// Returns the token index of an UPDATE or DELETE verb, which may follow a WITH clause; 0 for other
/// statements.
pub fn verb_at(text: &[u8], tokens: &[Token]) -> usize {
    let is = |i: usize, w: &[u8]| is_word(text, tokens, i, w);
    if !is(0, b"WITH") {
        return 0;
    }
    let closing = top_level(tokens).filter(|i| tokens[*i].kind == TokenKind::Op(Op::RParen));
    let mut following = closing.map(|i| i + 1);
    following
        .find(|i| is(*i, b"UPDATE") || is(*i, b"DELETE"))
        .unwrap_or(0)
}
