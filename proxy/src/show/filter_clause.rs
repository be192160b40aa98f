//! The LIKE or WHERE clause of a SHOW statement that the proxy rewrites into another statement for a shard.

use crate::session::ExecError;
use router::Refusal;
use sql::cursor::Cursor;
use sql::{Op, TokenKind};

/// Converts the clause to an ` AND ...` condition that cannot escape its parentheses; empty if there is no
/// clause. LIKE applies to `column`.
pub(crate) fn of(mut cursor: Cursor<'_>, column: &str) -> Result<String, ExecError> {
    let syntax_error = || Refusal::syntax("expected LIKE 'pattern' or WHERE condition after SHOW");
    let text =
        |from: usize, to: usize| String::from_utf8_lossy(&cursor.text[from..to]).into_owned();
    if cursor.at_end() {
        return Ok(String::new());
    }
    let start = cursor.position();
    if cursor.eat("LIKE") {
        cursor
            .string()
            .filter(|_| cursor.at_end())
            .ok_or_else(syntax_error)?;
        return Ok(format!(
            " AND `{column}` {}",
            text(start, cursor.end_of_last())
        ));
    }
    if !cursor.eat("WHERE") {
        return Err(syntax_error().into());
    }
    let start = cursor.position();
    let mut depth = 0usize;
    while !cursor.at_end() {
        match cursor.next().map(|t| t.kind) {
            Some(TokenKind::Op(Op::LParen)) => depth += 1,
            Some(TokenKind::Op(Op::RParen)) => {
                depth = depth.checked_sub(1).ok_or_else(syntax_error)?
            }
            _ => {}
        }
    }
    if depth > 0 {
        return Err(syntax_error().into());
    }
    Ok(format!(" AND ({})", text(start, cursor.end_of_last())))
}
