//! What the parser is known to read differently from a server.

use crate::lexer::{Op, Token, TokenKind};
use crate::mode::LexMode;

/// A reason not to trust the shape of a condition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Doubt {
    /// XOR, whose precedence the parser has wrong.
    Xor,
    /// := inside an expression.
    Assignment,
    /// Adjacent strings, which are one value.
    AdjacentStrings,
    /// BINARY or ! in front of an expression bind differently.
    Prefix,
    /// sql_mode=ORACLE or HIGH_NOT_PRECEDENCE-like grammar changes.
    Grammar,
    /// An alias that begins with a space, which servers take away.
    Alias,
}

pub(super) fn doubt(text: &[u8], tokens: &[Token], mode: LexMode) -> Option<Doubt> {
    if mode.foreign_grammar {
        return Some(Doubt::Grammar);
    }
    for pair in tokens.windows(2) {
        if pair.iter().all(|t| t.kind == TokenKind::Str) {
            return Some(Doubt::AdjacentStrings);
        }
    }
    tokens.iter().find_map(|t| match t.kind {
        TokenKind::Op(Op::Assign) => Some(Doubt::Assignment),
        TokenKind::Op(Op::Not) => Some(Doubt::Prefix),
        TokenKind::Word if text[t.range()].eq_ignore_ascii_case(b"XOR") => Some(Doubt::Xor),
        TokenKind::Word if text[t.range()].eq_ignore_ascii_case(b"BINARY") => Some(Doubt::Prefix),
        _ => None,
    })
}
