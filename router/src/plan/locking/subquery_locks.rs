//! A server reads the subqueries of a SET with shared locks. This adds those locks to the SELECT that
//! evaluates them instead.

use crate::parse::tokens::is_word;
use sql::splice::Splices;
use sql::{Op, Token, TokenKind};

/// The derived table of that SELECT. Its locks also reach through views, unlike those of a client's query.
pub const SET_VALUES: &str = "__SHARDWRIGHT_SET";

/// The scan state inside one pair of parentheses.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Inside {
    /// No SELECT so far.
    Other,
    Select,
    /// A query with FROM.
    Reads,
    /// A query with its own locking clause.
    Locks,
}

/// Adds LOCK IN SHARE MODE to each parenthesized query that reads tables and has no locking clause.
pub fn with_shared_subqueries(text: &[u8], tokens: &[Token]) -> Vec<u8> {
    let mut open = Vec::new();
    let mut splices = Splices::default();
    for (at, t) in tokens.iter().enumerate() {
        let is =
            |n: usize, word: &[u8]| tokens.get(at + n).is_some_and(|t| is_word(text, *t, word));
        let locks = is(0, b"LOCK") || is(0, b"FOR") && (is(1, b"UPDATE") || is(1, b"SHARE"));
        match (t.kind, open.last_mut()) {
            (TokenKind::Op(Op::LParen), _) => open.push(Inside::Other),
            (TokenKind::Op(Op::RParen), _) => {
                let closed = open.pop();
                if closed == Some(Inside::Reads) {
                    splices.replace(t.range(), " LOCK IN SHARE MODE)");
                }
            }
            (_, Some(inside @ Inside::Other)) if is(0, b"SELECT") => *inside = Inside::Select,
            (_, Some(inside @ Inside::Select)) if is(0, b"FROM") => *inside = Inside::Reads,
            (_, Some(inside @ Inside::Reads)) if locks => *inside = Inside::Locks,
            _ => {}
        }
    }
    splices.apply(text)
}
