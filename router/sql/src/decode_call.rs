//! Parser for the calls with which applications write binary keys: `UNHEX(x)`, `UNHEX(REPLACE(x, '-', ''))`
//! and `UUID_TO_BIN(x[, swap])`, with literals or parameters as arguments.

use crate::cursor::Cursor;
use crate::lexer::{Op, TokenKind};

/// The position of a [`DecodeCall`] in a statement. It is the same for all statements with one digest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct DecodeCallSite {
    /// The index of the token with the function's name.
    pub token: u32,
    /// The number of parameters before the call.
    pub params_before: u16,
}

/// A constant argument of a function or operator.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum ConstantArgument {
    /// The literal with this token index.
    Literal(u32),
    /// The parameter with this zero-based index.
    Param(u16),
    /// TRUE or FALSE.
    Boolean(bool),
}

/// A call that converts a string of hexadecimal digits to bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DecodeCall {
    /// `UNHEX(x)`.
    Unhex(ConstantArgument),
    /// `UNHEX(REPLACE(x, from, to))`.
    UnhexReplace([ConstantArgument; 3]),
    /// `UUID_TO_BIN(x, swap)`.
    UuidToBin(ConstantArgument, ConstantArgument),
}

impl DecodeCall {
    /// Consumes a call. `param` is the index of the next parameter.
    pub fn parse(cursor: &mut Cursor<'_>, mut param: u16) -> Option<Self> {
        let param = &mut param;
        let call = if opens(cursor, "UUID_TO_BIN") {
            let text = argument(cursor, param)?;
            let swap = if cursor.eat_op(Op::Comma) {
                argument(cursor, param)?
            } else {
                ConstantArgument::Boolean(false)
            };
            Self::UuidToBin(text, swap)
        } else if !opens(cursor, "UNHEX") {
            return None;
        } else if opens(cursor, "REPLACE") {
            let mut before = |op| argument(cursor, param).filter(|_| cursor.eat_op(op));
            Self::UnhexReplace([before(Op::Comma)?, before(Op::Comma)?, before(Op::RParen)?])
        } else {
            Self::Unhex(argument(cursor, param)?)
        };
        cursor.eat_op(Op::RParen).then_some(call)
    }
}

/// Consumes the name of a function and its opening parenthesis.
fn opens(c: &mut Cursor<'_>, function: &str) -> bool {
    let is_call = c.is_op_at(1, Op::LParen);
    is_call && c.eat(function) && c.eat_op(Op::LParen)
}

fn argument(cursor: &mut Cursor<'_>, param: &mut u16) -> Option<ConstantArgument> {
    if let Some(word) = cursor.eat_one(&["TRUE", "FALSE"]) {
        return Some(ConstantArgument::Boolean(word == "TRUE"));
    }
    let index = cursor.index as u32;
    let token = cursor.next()?;
    if token.kind == TokenKind::Param {
        let n = *param;
        *param = n.checked_add(1)?;
        Some(ConstantArgument::Param(n))
    } else {
        token
            .is_literal()
            .then_some(ConstantArgument::Literal(index))
    }
}
