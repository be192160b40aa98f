//! Parser for KILL. Connection ids belong to the proxies, so no form of KILL may be forwarded to a shard.

use crate::cursor::Cursor;
use crate::ddl::expect_end;
use crate::{Op, Statement, TokenKind};

/// The connection that a KILL names.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum KillTarget {
    /// A connection id, as an integer or a string of digits.
    Id(u64),
    /// CONNECTION_ID().
    Current,
    /// A user variable as written, with its `@`.
    Variable(String),
    /// `?`, which is replaced by its value before the statement runs.
    Parameter,
}

impl std::fmt::Display for KillTarget {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Id(id) => write!(f, "{id}"),
            Self::Current => f.write_str("CONNECTION_ID()"),
            Self::Variable(name) => f.write_str(name),
            Self::Parameter => f.write_str("?"),
        }
    }
}

/// Parses what follows the word KILL.
pub(crate) fn parse(mut cursor: Cursor<'_>) -> Statement {
    cursor.eat_one(&["HARD", "SOFT"]);
    let query = cursor.eat_one(&["CONNECTION", "QUERY"]) == Some("QUERY");
    let is_enclosed = cursor.eat_op(Op::LParen);
    let target = target(&mut cursor).filter(|_| !is_enclosed || cursor.eat_op(Op::RParen));
    match target {
        Some(_) => expect_end(cursor, Statement::Kill { query, target })
            .unwrap_or_else(Statement::BadClause),
        None => Statement::Kill { query, target },
    }
}

fn target(cursor: &mut Cursor<'_>) -> Option<KillTarget> {
    if cursor.eat("CONNECTION_ID") {
        return cursor
            .eat_empty_parentheses()
            .then_some(KillTarget::Current);
    }
    // Unsigned parameters are substituted in this form.
    if cursor.eat("CAST") {
        let is_open = cursor.eat_op(Op::LParen);
        let target = operand(cursor)?;
        let is_closed = cursor.eat_all(&["AS", "UNSIGNED"]) && cursor.eat_op(Op::RParen);
        return (is_open && is_closed).then_some(target);
    }
    operand(cursor)
}

fn operand(cursor: &mut Cursor<'_>) -> Option<KillTarget> {
    if let Some(digits) = cursor.string() {
        return digits.parse().ok().map(KillTarget::Id);
    }
    let token = cursor.next()?;
    let text = std::str::from_utf8(cursor.bytes(token)).ok()?;
    match token.kind {
        TokenKind::UserVar => Some(KillTarget::Variable(text.to_string())),
        TokenKind::Param => Some(KillTarget::Parameter),
        _ => text.parse().ok().map(KillTarget::Id),
    }
}
