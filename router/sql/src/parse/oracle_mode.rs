//! Recognizes simple queries that mean the same under sql_mode=ORACLE.

use crate::cursor::is_any_word_at;
use crate::lexer::{Op, Token, TokenKind};

/// Words that the ORACLE grammar interprets differently, or that introduce other queries.
const OTHER_WORDS: [&str; 12] = [
    "ROWNUM",
    "SYSDATE",
    "NEXTVAL",
    "CURRVAL",
    "SQLCODE",
    "SQLERRM",
    "MINUS",
    "UNION",
    "INTERSECT",
    "EXCEPT",
    "UNIQUE",
    "WITH",
];
/// Keywords that can precede a parenthesis without being a function call.
const BEFORE_PARENTHESIS: [&str; 6] = ["WHERE", "ON", "AND", "OR", "NOT", "IN"];

/// True for a single SELECT with only identifiers, values, comparisons, lists and logical operators.
pub fn is_plain_select(text: &[u8], tokens: &[Token]) -> bool {
    let is = |at, words: &[&str]| is_any_word_at(text, tokens, at, words);
    let is_plain = |at: usize| match tokens[at].kind {
        TokenKind::Word => !is(at, &OTHER_WORDS) && !is(at, &["SELECT"]),
        TokenKind::QuotedName | TokenKind::Param => true,
        TokenKind::Op(Op::LParen) => {
            is(at - 1, &BEFORE_PARENTHESIS) || tokens[at - 1].kind == TokenKind::Op(Op::LParen)
        }
        TokenKind::Op(_) => {
            let operators = [
                "=", "<", ">", "<=", ">=", "<>", "!=", ",", ".", "*", "-", ")", ";",
            ];
            operators
                .iter()
                .any(|s| text.get(tokens[at].range()) == Some(s.as_bytes()))
        }
        _ => tokens[at].is_literal(),
    };
    is(0, &["SELECT"]) && (1..tokens.len()).all(is_plain)
}
