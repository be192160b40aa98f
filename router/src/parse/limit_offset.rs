//! The offset of a query's LIMIT clause. FOUND_ROWS() includes the skipped rows.

use crate::parse::tokens::is_word;
use crate::parse::value_source::ValueSource;
use sql::{Op, Token, TokenKind};

/// The position of the top-level offset value in a query.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Offset(pub(crate) ValueSource);

impl Offset {
    /// Finds the offset of `LIMIT 2, 3`, `LIMIT 3 OFFSET 2` or `OFFSET 2 ROWS` outside parentheses.
    pub fn of(text: &[u8], tokens: &[Token]) -> Option<Self> {
        let is = |at: usize, word: &[u8]| tokens.get(at).is_some_and(|t| is_word(text, *t, word));
        let (mut depth, mut offset) = (0, None);
        for (at, token) in tokens.iter().enumerate() {
            match token.kind {
                TokenKind::Op(Op::LParen) => depth += 1,
                TokenKind::Op(Op::RParen) => depth -= 1,
                _ if depth > 0 => {}
                _ if is(at, b"LIMIT") => {
                    offset = match tokens.get(at + 2).map(|t| t.kind) {
                        Some(TokenKind::Op(Op::Comma)) => Some(at + 1),
                        _ => is(at + 2, b"OFFSET").then_some(at + 3),
                    };
                }
                _ if is(at, b"OFFSET") && (is(at + 2, b"ROWS") || is(at + 2, b"ROW")) => {
                    offset = Some(at + 1)
                }
                _ => {}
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
