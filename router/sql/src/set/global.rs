//! Parser for SET GLOBAL.

use super::{Assignment, SetTarget, SetValueKind, value};
use crate::cursor::Cursor;
use crate::lexer::{Token, TokenKind};

/// Returns the assignments after SET if all are global and independent of the session; otherwise none.
pub(super) fn assignments(c: Cursor<'_>) -> Vec<Assignment> {
    read(c).unwrap_or_default()
}

/// True for literals, operators and `@@global.name`.
fn is_session_independent(cursor: Cursor<'_>, token: Token) -> bool {
    match token.kind {
        TokenKind::SysVar => cursor
            .bytes(token)
            .to_ascii_lowercase()
            .starts_with(b"@@global."),
        TokenKind::Op(_) => true,
        _ => token.is_literal(),
    }
}

fn read(mut cursor: Cursor<'_>) -> Option<Vec<Assignment>> {
    // GLOBAL also applies to the assignments that follow.
    let mut global = false;
    let assignments = cursor.list(|c| {
        global |= c.eat("GLOBAL");
        let t = c.peek()?;
        let name = match t.kind {
            TokenKind::SysVar => {
                c.next();
                let name = std::str::from_utf8(c.bytes(t)).ok()?.to_ascii_lowercase();
                let name = name.strip_prefix("@@global.")?;
                name.trim_matches('`').to_string()
            }
            _ if global => c.name()?.to_ascii_lowercase(),
            _ => return None,
        };
        let before = *c;
        let (value, kind) = value(c)?;
        let mut tokens = before.rest().iter().take(c.index - before.index);
        if kind == SetValueKind::Expression && !tokens.all(|t| is_session_independent(*c, *t)) {
            return None;
        }
        let target = SetTarget::Session(name);
        Some(Assignment {
            is_unscoped: false,
            target,
            value,
            kind,
        })
    })?;
    cursor.at_end().then_some(assignments)
}
