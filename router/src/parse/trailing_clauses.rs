//! Finds the clauses at the end of a query that the parser does not support.

use crate::parse::tokens::is_word;
use sql::TokenRange;
use sql::lexer::Token;

/// The tokens that the parser can read: the statement without a trailing INTO @variables and locking clause.
pub(crate) fn body<'t>(text: &[u8], tokens: &'t [Token]) -> &'t [Token] {
    let body = without_variables(text, tokens);
    let body = without_locking_clause(text, body);
    without_variables(text, body)
}

/// The token range of the locking clause at the end of a query; empty if there is none.
pub(crate) fn locking_clause(text: &[u8], tokens: &[Token]) -> TokenRange {
    let with = without_variables(text, tokens);
    let is_end = |t: &Token| t.kind == sql::TokenKind::Op(sql::Op::Semicolon);
    let start = without_locking_clause(text, with).len();
    let words = with[start..].iter().take_while(|t| !is_end(t)).count();
    TokenRange::new(start as u32, (start + words) as u32)
}

/// Strips a trailing locking clause, which the parser does not support.
fn without_locking_clause<'t>(text: &[u8], tokens: &'t [Token]) -> &'t [Token] {
    let at = tokens
        .iter()
        .rposition(|t| is_word(text, *t, b"FOR") || is_word(text, *t, b"LOCK"));
    let Some(i) = at else { return tokens };
    let next = |w: &[u8]| tokens.get(i + 1).is_some_and(|t| is_word(text, *t, w));
    // The clause must be at the very end of the statement.
    let closed = !tokens[i..]
        .iter()
        .any(|t| t.kind == sql::TokenKind::Op(sql::Op::RParen));
    if closed && (next(b"UPDATE") || next(b"SHARE") || next(b"IN")) {
        &tokens[..i]
    } else {
        tokens
    }
}

/// Strips a trailing `INTO @a, @b`, which the parser does not support.
fn without_variables<'t>(text: &[u8], tokens: &'t [Token]) -> &'t [Token] {
    let op = |t: &Token, op| t.kind == sql::TokenKind::Op(op);
    let end = tokens
        .iter()
        .rposition(|t| !op(t, sql::Op::Semicolon))
        .map_or(0, |i| i + 1);
    let is_listed = |t: &Token| t.kind == sql::TokenKind::UserVar || op(t, sql::Op::Comma);
    let Some(into) = tokens[..end].iter().rposition(|t| !is_listed(t)) else {
        return tokens;
    };
    if into + 1 < end && is_word(text, tokens[into], b"INTO") {
        &tokens[..into]
    } else {
        tokens
    }
}
