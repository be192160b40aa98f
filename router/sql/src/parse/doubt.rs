//! What the parser is known to read differently from a server.

use super::prefix::{Prefix, operand_end};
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
    /// BINARY or ! in front of an operand whose end the tokens do not show.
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
    let is_open =
        |at| Prefix::at(text, tokens, at).is_some() && operand_end(text, tokens, at).is_none();
    tokens.iter().enumerate().find_map(|(at, t)| match t.kind {
        TokenKind::Op(Op::Assign) => Some(Doubt::Assignment),
        TokenKind::Word if text[t.range()].eq_ignore_ascii_case(b"XOR") => Some(Doubt::Xor),
        _ => is_open(at).then_some(Doubt::Prefix),
    })
}
