//! Parser for SET: the target and value text of each assignment.

mod global;

use crate::cursor::Cursor;
use crate::lexer::{Op, TokenKind};
use crate::user_variable::user_variable_name;
use std::ops::Range;

/// The target of an assignment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SetTarget {
    /// @name
    UserVariable(String),
    /// A session system variable (lower case).
    Session(String),
    /// NAMES, with an optional collation.
    Names {
        /// Lower-case character set, `None` for DEFAULT.
        charset: Option<String>,
        /// Lower-case collation.
        collation: Option<String>,
    },
    /// CHARACTER SET.
    CharacterSet(Option<String>),
    /// TRANSACTION characteristics of the next transaction (false) or of the session (true).
    Transaction {
        /// SESSION was specified.
        session: bool,
        /// Isolation level with spaces, upper case.
        isolation: Option<String>,
        /// READ ONLY (true) or READ WRITE (false).
        read_only: Option<bool>,
    },
}

/// The syntactic kind of an assigned value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SetValueKind {
    /// A literal, a signed number or a bare word such as ON, which has the same value on any server.
    Constant,
    /// DEFAULT.
    Default,
    /// Any other expression, which a server must evaluate.
    Expression,
}

/// An assignment in a SET statement.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Assignment {
    /// The variable or setting being assigned.
    pub target: SetTarget,
    /// Byte range of the value (empty for NAMES, CHARACTER SET and TRANSACTION).
    pub value: Range<usize>,
    /// The kind of value.
    pub kind: SetValueKind,
    /// Written as `@@name` with no scope. A transaction characteristic then applies to the next transaction.
    pub is_unscoped: bool,
}

/// A SET statement.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Set {
    /// Session-level assignments.
    Session(Vec<Assignment>),
    /// A SET that contains GLOBAL or PERSIST. Lists the assignments only if all are global and independent of
    /// the session.
    Global(Vec<Assignment>),
    /// SET STATEMENT ... FOR, with the token index of the inner statement.
    Statement(usize),
}

/// Parses a SET statement; returns `None` for other statements and for unrecognized syntax.
pub fn parse(mut cursor: Cursor<'_>) -> Option<Set> {
    cursor.expect_word("SET")?;
    if cursor.is_word("PASSWORD") || cursor.is_word("ROLE") || cursor.is_word("DEFAULT") {
        return None;
    }
    if cursor.is_word("STATEMENT") && !cursor.is_op_at(1, Op::Eq) {
        return skip_head(&mut cursor).map(|()| Set::Statement(cursor.index));
    }
    let mut out = Vec::new();
    let whole = cursor;
    loop {
        if cursor.is_word("GLOBAL") || cursor.is_word("PERSIST") || cursor.is_word("PERSIST_ONLY") {
            return Some(Set::Global(global::assignments(whole)));
        }
        let session = cursor.eat_any(&["SESSION", "LOCAL"]);
        let item = if cursor.is_word("TRANSACTION") {
            transaction(&mut cursor, session)?
        } else {
            match assignment(&mut cursor)? {
                Some(item) => item,
                None => return Some(Set::Global(global::assignments(whole))),
            }
        };
        out.push(item);
        if cursor.at_end() {
            return Some(Set::Session(out));
        }
        cursor.expect_op(Op::Comma)?;
    }
}

/// Skips past the FOR that ends the prefix of SET STATEMENT. Values can contain FOR too.
pub(crate) fn skip_head(cursor: &mut Cursor<'_>) -> Option<()> {
    while !cursor.eat("FOR") {
        if cursor.is_op(Op::LParen) {
            cursor.skip_group()?;
        } else if !cursor.eat_all(&["NEXT", "VALUE", "FOR"])
            && !cursor.eat_all(&["PREVIOUS", "VALUE", "FOR"])
        {
            cursor
                .next()
                .filter(|t| t.kind != TokenKind::Op(Op::Semicolon))?;
        }
    }
    Some(())
}

fn constant(target: SetTarget) -> Assignment {
    Assignment {
        target,
        value: 0..0,
        kind: SetValueKind::Constant,
        is_unscoped: false,
    }
}

fn transaction(cursor: &mut Cursor<'_>, session: bool) -> Option<Assignment> {
    cursor.next();
    let mut isolation = None;
    let mut read_only = None;
    loop {
        if isolation.is_none() && cursor.eat_all(&["ISOLATION", "LEVEL"]) {
            let level = [
                (&["READ", "UNCOMMITTED"][..], "READ UNCOMMITTED"),
                (&["READ", "COMMITTED"], "READ COMMITTED"),
                (&["REPEATABLE", "READ"], "REPEATABLE READ"),
                (&["SERIALIZABLE"], "SERIALIZABLE"),
            ];
            isolation = Some(level.iter().find(|(w, _)| cursor.eat_all(w))?.1.to_string());
        } else if read_only.is_none() && cursor.eat_all(&["READ", "ONLY"]) {
            read_only = Some(true);
        } else if read_only.is_none() && cursor.eat_all(&["READ", "WRITE"]) {
            read_only = Some(false);
        } else {
            return None;
        }
        if cursor.at_end() {
            return Some(constant(SetTarget::Transaction {
                session,
                isolation,
                read_only,
            }));
        }
        cursor.expect_op(Op::Comma)?;
    }
}

/// Parses one assignment; returns `Some(None)` if it is global.
fn assignment(cursor: &mut Cursor<'_>) -> Option<Option<Assignment>> {
    if cursor.is_word("NAMES") && !cursor.is_op_at(1, Op::Eq) {
        cursor.next();
        if cursor.eat("DEFAULT") {
            return Some(Some(constant(SetTarget::Names {
                charset: None,
                collation: None,
            })));
        }
        let charset = Some(cursor.name_or_string()?.to_ascii_lowercase());
        let mut collation = None;
        if cursor.eat("COLLATE") && !cursor.eat("DEFAULT") {
            collation = Some(cursor.name_or_string()?.to_ascii_lowercase());
        }
        return Some(Some(constant(SetTarget::Names { charset, collation })));
    }
    if cursor.eat_all(&["CHARACTER", "SET"])
        || cursor.eat_all(&["CHAR", "SET"])
        || cursor.eat("CHARSET")
    {
        let charset = if cursor.eat("DEFAULT") {
            None
        } else {
            Some(cursor.name_or_string()?.to_ascii_lowercase())
        };
        return Some(Some(constant(SetTarget::CharacterSet(charset))));
    }
    let first = cursor.peek()?;
    let is_unscoped = first.kind == TokenKind::SysVar && !cursor.bytes(first).contains(&b'.');
    let Some(target) = target(cursor)? else {
        return Some(None);
    };
    let (value, kind) = value(cursor)?;
    Some(Some(Assignment {
        target,
        value,
        kind,
        is_unscoped,
    }))
}

/// Parses `= value`, up to the next assignment.
fn value(cursor: &mut Cursor<'_>) -> Option<(Range<usize>, SetValueKind)> {
    if !cursor.eat_op(Op::Eq) && !cursor.eat_op(Op::Assign) {
        return None;
    }
    let start = cursor.position();
    let first = cursor.index;
    cursor.skip_item();
    let value = start..cursor.end_of_last();
    if cursor.index == first {
        return None;
    }
    Some((value, value_kind(cursor, first)))
}

/// Parses the assigned variable; returns `Some(None)` if it is global.
fn target(cursor: &mut Cursor<'_>) -> Option<Option<SetTarget>> {
    let t = cursor.peek()?;
    match t.kind {
        TokenKind::UserVar => {
            cursor.next();
            Some(Some(SetTarget::UserVariable(user_variable_name(
                cursor.bytes(t),
            )?)))
        }
        TokenKind::SysVar => {
            cursor.next();
            let full = std::str::from_utf8(cursor.bytes(t)).ok()?[2..].to_ascii_lowercase();
            let full = full.trim_matches('`').to_string();
            Some(match full.split_once('.') {
                Some(("session" | "local", name)) => Some(SetTarget::Session(name.to_string())),
                Some(_) => None,
                None => Some(SetTarget::Session(full)),
            })
        }
        _ => Some(Some(SetTarget::Session(
            cursor.name()?.to_ascii_lowercase(),
        ))),
    }
}

/// Functions that can be called without parentheses.
const BARE_FUNCTIONS: [&str; 12] = [
    "CURRENT_DATE",
    "CURRENT_ROLE",
    "CURRENT_TIME",
    "CURRENT_TIMESTAMP",
    "CURRENT_USER",
    "LOCALTIME",
    "LOCALTIMESTAMP",
    "ROWNUM",
    "SYSDATE",
    "UTC_DATE",
    "UTC_TIME",
    "UTC_TIMESTAMP",
];

fn value_kind(cursor: &Cursor<'_>, first: usize) -> SetValueKind {
    let mut at = cursor.at(first);
    let count = cursor.index - first;
    let signed = at.is_op(Op::Minus) || at.is_op(Op::Plus);
    if signed {
        at.next();
    }
    let Some(t) = at.peek() else {
        return SetValueKind::Expression;
    };
    if count == 2 && signed && t.is_number() {
        return SetValueKind::Constant;
    }
    if count != 1 {
        return SetValueKind::Expression;
    }
    match t.kind {
        TokenKind::Word if cursor.bytes(t).eq_ignore_ascii_case(b"DEFAULT") => {
            SetValueKind::Default
        }
        TokenKind::Word if at.is_any(&BARE_FUNCTIONS) => SetValueKind::Expression,
        TokenKind::Word => SetValueKind::Constant,
        _ if t.is_literal() => SetValueKind::Constant,
        _ => SetValueKind::Expression,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Flavor, LexMode, Lexed};

    fn p(sql: &str) -> Option<Set> {
        let l = Lexed::new(sql.as_bytes(), LexMode::default(), Flavor::default()).unwrap();
        parse(Cursor::new(sql.as_bytes(), &l.tokens, LexMode::default()))
    }

    fn items(sql: &str) -> Vec<(SetTarget, String, SetValueKind)> {
        match p(sql) {
            Some(Set::Session(v)) => v
                .into_iter()
                .map(|a| (a.target, sql[a.value].to_string(), a.kind))
                .collect(),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn statements_sent_by_drivers() {
        let s = |n: &str| SetTarget::Session(n.into());
        assert_eq!(
            items("SET autocommit=1, sql_mode=concat(@@sql_mode,',STRICT_TRANS_TABLES')"),
            [
                (s("autocommit"), "1".into(), SetValueKind::Constant),
                (
                    s("sql_mode"),
                    "concat(@@sql_mode,',STRICT_TRANS_TABLES')".into(),
                    SetValueKind::Expression
                ),
            ]
        );
        assert_eq!(
            items("set names utf8mb4 collate 'utf8mb4_bin'")[0].0,
            SetTarget::Names {
                charset: Some("utf8mb4".into()),
                collation: Some("utf8mb4_bin".into())
            }
        );
        assert_eq!(
            items("SET @@session.time_zone := '+00:00'")[0].0,
            s("time_zone")
        );
        assert_eq!(
            items("SET @X = -1")[0],
            (
                SetTarget::UserVariable("x".into()),
                "-1".into(),
                SetValueKind::Constant
            )
        );
        assert_eq!(
            items("SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED, READ ONLY")[0].0,
            SetTarget::Transaction {
                session: true,
                isolation: Some("READ COMMITTED".into()),
                read_only: Some(true)
            }
        );
    }

    #[test]
    fn non_session_forms() {
        for (sql, names) in [
            ("SET GLOBAL max_connections=1", &["max_connections"][..]),
            (
                "SET @@GLOBAL.A = DEFAULT, GLOBAL b = 'x', c = -1",
                &["a", "b", "c"],
            ),
            ("SET GLOBAL a = 1, SESSION b = 2", &[]),
            ("SET GLOBAL a = 1, @@session.b = 2", &[]),
            ("SET a = 1, GLOBAL b = 2", &[]),
            ("SET a = 1, @@global.b = 2", &[]),
            ("SET GLOBAL a = (SELECT 1)", &[]),
            ("SET PERSIST a = 1", &[]),
            ("SET GLOBAL TRANSACTION READ ONLY", &[]),
        ] {
            let Some(Set::Global(list)) = p(sql) else {
                panic!("{sql}");
            };
            let target = |n: &&str| SetTarget::Session(n.to_string());
            let expected: Vec<_> = names.iter().map(target).collect();
            let targets: Vec<_> = list.into_iter().map(|a| a.target).collect();
            assert_eq!(targets, expected, "{sql}");
        }
        assert_eq!(p("SET PASSWORD = 'x'"), None);
        assert!(matches!(
            p("SET STATEMENT max_statement_time=1 FOR SELECT 1"),
            Some(Set::Statement(6))
        ));
        assert_eq!(p("SET x"), None);
    }
}
