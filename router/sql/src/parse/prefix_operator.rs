//! The prefix operators BINARY and `!`. A server binds them tighter than any comparison, but sqlparser
//! applies BINARY to the rest of the expression and does not support `!`. They are converted to `CAST(operand
//! AS BINARY)` and `(NOT operand)` wherever the tokens alone show where the operand ends.

use super::is_word;
use crate::cursor::{is_any_word_at, is_op_at};
use crate::lexer::{Op, Token, TokenKind};
use crate::parse::top_level;
use sqlparser::tokenizer::Token as Pt;

/// Words that start an operand whose end cannot be found without parsing.
const OPEN_ENDED: [&str; 4] = ["BINARY", "CASE", "INTERVAL", "NOT"];
/// Words that cannot continue an operand.
const AFTER_OPERAND: [&str; 39] = [
    "AND",
    "AS",
    "ASC",
    "BETWEEN",
    "CROSS",
    "DESC",
    "DIV",
    "ELSE",
    "END",
    "ESCAPE",
    "EXCEPT",
    "FOR",
    "FROM",
    "GROUP",
    "HAVING",
    "IN",
    "INNER",
    "INTERSECT",
    "IS",
    "JOIN",
    "LEFT",
    "LIKE",
    "LIMIT",
    "LOCK",
    "MOD",
    "NOT",
    "ON",
    "OR",
    "ORDER",
    "REGEXP",
    "RETURNING",
    "RIGHT",
    "RLIKE",
    "SET",
    "THEN",
    "UNION",
    "WHEN",
    "WHERE",
    "XOR",
];
/// Keywords after which BINARY names a type, character set or collation.
const BEFORE_NAME: [&str; 5] = ["AS", "CHARSET", "COLLATE", "SET", "USING"];

/// A prefix operator: BINARY or `!`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Prefix {
    Binary,
    Not,
}

impl Prefix {
    /// Returns the prefix operator at token `at`, if any.
    pub(super) fn at(text: &[u8], tokens: &[Token], at: usize) -> Option<Self> {
        if is_op_at(tokens, at, Op::Not) {
            return Some(Self::Not);
        }
        let before = at.wrapping_sub(1);
        let is_operator = is_word(text, tokens, at, b"BINARY")
            && !is_any_word_at(text, tokens, before, &BEFORE_NAME)
            && !is_op_at(tokens, before, Op::Dot)
            && !is_op_at(tokens, at + 1, Op::RParen);
        is_operator.then_some(Self::Binary)
    }

    /// The sqlparser tokens that replace the operator.
    pub(super) fn opening(self) -> [Pt; 2] {
        match self {
            Self::Binary => [Pt::make_keyword("CAST"), Pt::LParen],
            Self::Not => [Pt::LParen, Pt::make_keyword("NOT")],
        }
    }

    /// The sqlparser tokens that follow the operand.
    pub(super) fn closing(self) -> impl Iterator<Item = Pt> {
        let words: &[&str] = match self {
            Self::Binary => &["AS", "BINARY"],
            Self::Not => &[],
        };
        let words = words.iter().map(|w| Pt::make_keyword(w));
        words.chain([Pt::RParen])
    }
}

/// Returns the index of the last token of the operand of the operator at `at`. The operand must be a value,
/// column, function call or parenthesized expression.
pub(super) fn operand_end(text: &[u8], tokens: &[Token], at: usize) -> Option<usize> {
    let first = at + 1;
    let end = match tokens.get(first)?.kind {
        TokenKind::Word if is_any_word_at(text, tokens, first, &OPEN_ENDED) => return None,
        TokenKind::Word | TokenKind::QuotedName => end_of_name_or_call(tokens, first)?,
        // This is the type's length, as in CONVERT(a, BINARY(4)).
        TokenKind::Op(Op::LParen) if is_length(tokens, first) => return None,
        TokenKind::Op(Op::LParen) => closing_parenthesis(tokens, first)?,
        TokenKind::Op(_) | TokenKind::Hint => return None,
        _ => first,
    };
    let is_ended = match tokens.get(end + 1).map(|t| t.kind) {
        None => true,
        Some(TokenKind::Op(op)) => ends_operand(op),
        Some(_) => is_any_word_at(text, tokens, end + 1, &AFTER_OPERAND),
    };
    is_ended.then_some(end)
}

fn end_of_name_or_call(tokens: &[Token], first: usize) -> Option<usize> {
    let mut end = first;
    while is_op_at(tokens, end + 1, Op::Dot) {
        end += 2;
        if !matches!(
            tokens.get(end)?.kind,
            TokenKind::Word | TokenKind::QuotedName
        ) {
            return None;
        }
    }
    if is_op_at(tokens, end + 1, Op::LParen) {
        closing_parenthesis(tokens, end + 1)
    } else {
        Some(end)
    }
}

fn is_length(tokens: &[Token], open: usize) -> bool {
    tokens
        .get(open + 1)
        .is_some_and(|t| t.kind == TokenKind::Int)
        && is_op_at(tokens, open + 2, Op::RParen)
}

fn closing_parenthesis(tokens: &[Token], open: usize) -> Option<usize> {
    // A closing parenthesis counts as outside its group.
    Some(open + top_level(&tokens[open..]).next()?)
}

fn ends_operand(op: Op) -> bool {
    use Op::*;
    let compares = matches!(op, Eq | Ne | Lt | Le | Gt | Ge | NullSafeEq);
    let computes = matches!(op, Plus | Minus | Star | Slash | Percent | BitAnd | BitOr);
    compares || computes || matches!(op, RParen | Comma | Semicolon | AndAnd)
}

#[cfg(test)]
mod tests {
    use crate::parse::{ParseHazard, Parsed, parse};
    use crate::{Flavor, LexMode, Lexed};

    fn condition(text: &str) -> Option<Parsed> {
        let sql = format!("select 1 from t where {text}");
        let lexed = Lexed::new(sql.as_bytes(), LexMode::default(), Flavor::default()).unwrap();
        parse(sql.as_bytes(), &lexed.tokens, LexMode::default()).ok()
    }

    #[test]
    fn prefix_operators_bind_only_their_operand() {
        for (text, read) in [
            (
                "binary a = 'x' and id = 1",
                "CAST(a AS BINARY) = 'x' AND id = 1",
            ),
            (
                "a like binary ? or id = 1",
                "a LIKE CAST(? AS BINARY) OR id = 1",
            ),
            ("a = binary d.t.b", "a = CAST(d.t.b AS BINARY)"),
            (
                "binary f(binary a) in (1)",
                "CAST(f(CAST(a AS BINARY)) AS BINARY) IN (1)",
            ),
            ("!a = 1 and id = 1", "(NOT a) = 1 AND id = 1"),
            ("!(a or !b) is null", "(NOT (a OR (NOT b))) IS NULL"),
            (
                "cast(a as binary(4)) = t.binary",
                "CAST(a AS BINARY(4)) = t.binary",
            ),
            ("convert(a, binary) = b", "CONVERT(a, BINARY) = b"),
        ] {
            let parsed = condition(text).unwrap();
            assert_eq!(
                parsed.ast.to_string(),
                format!("SELECT 1 FROM t WHERE {read}")
            );
            assert_eq!(parsed.hazard, None, "{text}");
        }
    }

    #[test]
    fn other_operands_are_hazards() {
        for text in [
            "binary a collate latin1_bin = b",
            "binary case when a then b end = c",
            "binary interval - 1 day + a = b",
            "binary - a = b",
            "binary a->'$.b' = c",
            "binary date '2020-01-01' = c",
            "convert(a, binary(4)) = b",
            "! !a = b",
            "!match (a) against ('b')",
            "binary (a",
            "binary a.",
        ] {
            let hazard = condition(text).map(|p| p.hazard);
            assert!(
                matches!(hazard, None | Some(Some(ParseHazard::Prefix))),
                "{text}"
            );
        }
    }
}
