//! The offset of a query's LIMIT clause. FOUND_ROWS() includes the skipped rows.

use crate::parse::tokens::is_word;
use crate::parse::value_source::ValueSource;
use sql::cursor::is_op_at;
use sql::parse::top_level;
use sql::{Op, Token, TokenKind};

/// The position of the top-level offset value in a query.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Offset(pub(crate) ValueSource);

impl Offset {
    /// Finds the offset of `LIMIT 2, 3`, `LIMIT 3 OFFSET 2` or `OFFSET 2 ROWS` outside parentheses.
    pub fn of(text: &[u8], tokens: &[Token]) -> Option<Self> {
        let is = |at: usize, word: &[u8]| tokens.get(at).is_some_and(|t| is_word(text, *t, word));
        let mut offset = None;
        for at in top_level(tokens) {
            if is(at, b"LIMIT") && is_op_at(tokens, at + 2, Op::Comma) {
                offset = Some(at + 1);
            } else if is(at, b"LIMIT") {
                offset = is(at + 2, b"OFFSET").then_some(at + 3);
            } else if is(at, b"OFFSET") && (is(at + 2, b"ROWS") || is(at + 2, b"ROW")) {
                offset = Some(at + 1);
            }
        }
        let at = offset?;
        let params_before = tokens
            .iter()
            .take(at)
            .filter(|t| t.kind == TokenKind::Param);
        Some(Self(match tokens.get(at)?.kind {
            TokenKind::Param => ValueSource::Param(params_before.count().try_into().ok()?),
            _ => ValueSource::Literal {
                token: at.try_into().ok()?,
                negated: false,
            },
        }))
    }
}
