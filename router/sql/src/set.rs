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
pub fn parse(mut c: Cursor<'_>) -> Option<Set> {
    c.expect_word("SET")?;
    if c.is_word("PASSWORD") || c.is_word("ROLE") || c.is_word("DEFAULT") {
        return None;
    }
    if c.is_word("STATEMENT") && !c.is_op_at(1, Op::Eq) {
        return skip_head(&mut c).map(|()| Set::Statement(c.index));
    }
    let mut out = Vec::new();
    let whole = c;
    loop {
        if c.is_word("GLOBAL") || c.is_word("PERSIST") || c.is_word("PERSIST_ONLY") {
            return Some(Set::Global(global::assignments(whole)));
        }
        let session = c.eat_any(&["SESSION", "LOCAL"]);
        let item = if c.is_word("TRANSACTION") {
            transaction(&mut c, session)?
        } else {
            match assignment(&mut c)? {
                Some(item) => item,
                None => return Some(Set::Global(global::assignments(whole))),
            }
        };
        out.push(item);
        if c.at_end() {
            return Some(Set::Session(out));
        }
        c.expect_op(Op::Comma)?;
    }
}

/// Skips past the FOR that ends the prefix of SET STATEMENT. Values can contain FOR too.
pub(crate) fn skip_head(c: &mut Cursor<'_>) -> Option<()> {
    while !c.eat("FOR") {
        if c.is_op(Op::LParen) {
            c.skip_group()?;
        } else if !c.eat_all(&["NEXT", "VALUE", "FOR"]) && !c.eat_all(&["PREVIOUS", "VALUE", "FOR"])
        {
            c.next()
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

fn transaction(c: &mut Cursor<'_>, session: bool) -> Option<Assignment> {
    c.next();
    let mut isolation = None;
    let mut read_only = None;
    loop {
        if isolation.is_none() && c.eat_all(&["ISOLATION", "LEVEL"]) {
            let level = [
                (&["READ", "UNCOMMITTED"][..], "READ UNCOMMITTED"),
                (&["READ", "COMMITTED"], "READ COMMITTED"),
                (&["REPEATABLE", "READ"], "REPEATABLE READ"),
                (&["SERIALIZABLE"], "SERIALIZABLE"),
            ];
            isolation = Some(level.iter().find(|(w, _)| c.eat_all(w))?.1.to_string());
        } else if read_only.is_none() && c.eat_all(&["READ", "ONLY"]) {
            read_only = Some(true);
        } else if read_only.is_none() && c.eat_all(&["READ", "WRITE"]) {
            read_only = Some(false);
        } else {
            return None;
        }
        if c.at_end() {
            return Some(constant(SetTarget::Transaction {
                session,
                isolation,
                read_only,
            }));
        }
        c.expect_op(Op::Comma)?;
    }
}

/// Parses one assignment; returns `Some(None)` if it is global.
fn assignment(c: &mut Cursor<'_>) -> Option<Option<Assignment>> {
    if c.is_word("NAMES") && !c.is_op_at(1, Op::Eq) {
        c.next();
        if c.eat("DEFAULT") {
            return Some(Some(constant(SetTarget::Names {
                charset: None,
                collation: None,
            })));
        }
        let charset = Some(c.name_or_string()?.to_ascii_lowercase());
        let mut collation = None;
        if c.eat("COLLATE") && !c.eat("DEFAULT") {
            collation = Some(c.name_or_string()?.to_ascii_lowercase());
        }
        return Some(Some(constant(SetTarget::Names { charset, collation })));
    }
    if c.eat_all(&["CHARACTER", "SET"]) || c.eat_all(&["CHAR", "SET"]) || c.eat("CHARSET") {
        let charset = if c.eat("DEFAULT") {
            None
        } else {
            Some(c.name_or_string()?.to_ascii_lowercase())
        };
        return Some(Some(constant(SetTarget::CharacterSet(charset))));
    }
    let first = c.peek()?;
    let is_unscoped = first.kind == TokenKind::SysVar && !c.bytes(first).contains(&b'.');
    let Some(target) = target(c)? else {
        return Some(None);
    };
    let (value, kind) = value(c)?;
    Some(Some(Assignment {
        target,
        value,
        kind,
        is_unscoped,
    }))
}

/// Parses `= value`, up to the next assignment.
fn value(c: &mut Cursor<'_>) -> Option<(Range<usize>, SetValueKind)> {
    if !c.eat_op(Op::Eq) && !c.eat_op(Op::Assign) {
        return None;
    }
    let start = c.position();
    let first = c.index;
    c.skip_item();
    let value = start..c.end_of_last();
    if c.index == first {
        return None;
    }
    Some((value, value_kind(c, first)))
}

/// Parses the assigned variable; returns `Some(None)` if it is global.
fn target(c: &mut Cursor<'_>) -> Option<Option<SetTarget>> {
    let t = c.peek()?;
    match t.kind {
        TokenKind::UserVar => {
            c.next();
            Some(Some(SetTarget::UserVariable(user_variable_name(
                c.bytes(t),
            )?)))
        }
        TokenKind::SysVar => {
            c.next();
            let full = std::str::from_utf8(c.bytes(t)).ok()?[2..].to_ascii_lowercase();
            let full = full.trim_matches('`').to_string();
            Some(match full.split_once('.') {
                Some(("session" | "local", name)) => Some(SetTarget::Session(name.to_string())),
                Some(_) => None,
                None => Some(SetTarget::Session(full)),
            })
        }
        _ => Some(Some(SetTarget::Session(c.name()?.to_ascii_lowercase()))),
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

fn value_kind(c: &Cursor<'_>, first: usize) -> SetValueKind {
    let mut at = c.at(first);
    let count = c.index - first;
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
        TokenKind::Word if c.bytes(t).eq_ignore_ascii_case(b"DEFAULT") => SetValueKind::Default,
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
