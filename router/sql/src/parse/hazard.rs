//! Detects constructs that sqlparser is known to parse differently from a server.

use super::prefix_operator::{Prefix, operand_end};
use crate::lexer::{Op, Token, TokenKind};
use crate::mode::LexMode;

/// A construct that makes the AST of a condition unreliable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ParseHazard {
    /// XOR, for which sqlparser has the wrong precedence.
    Xor,
    /// := inside an expression.
    Assignment,
    /// Adjacent string literals, which a server concatenates.
    AdjacentStrings,
    /// BINARY or `!` before an operand whose end cannot be determined from the tokens.
    Prefix,
    /// sql_mode=ORACLE or HIGH_NOT_PRECEDENCE-like grammar changes.
    Grammar,
    /// An alias with a leading space, which servers strip.
    Alias,
}

pub(super) fn hazard(text: &[u8], tokens: &[Token], mode: LexMode) -> Option<ParseHazard> {
    if mode.oracle_grammar {
        return Some(ParseHazard::Grammar);
    }
    for pair in tokens.windows(2) {
        if pair.iter().all(|t| t.kind == TokenKind::Str) {
            return Some(ParseHazard::AdjacentStrings);
        }
    }
    let is_open =
        |at| Prefix::at(text, tokens, at).is_some() && operand_end(text, tokens, at).is_none();
    tokens.iter().enumerate().find_map(|(at, t)| match t.kind {
        TokenKind::Op(Op::Assign) => Some(ParseHazard::Assignment),
        TokenKind::Word if text[t.range()].eq_ignore_ascii_case(b"XOR") => Some(ParseHazard::Xor),
        _ => is_open(at).then_some(ParseHazard::Prefix),
    })
}
