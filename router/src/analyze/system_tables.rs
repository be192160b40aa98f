//! Finds the system tables whose rows the proxy supplies or corrects.

pub mod account_tables;
pub mod server_tables;
pub mod table_sizes;
pub mod undo_trigger_filter;
pub mod virtual_tables;

use crate::parse::tokens::{TablePositions, is_any_word, may_define_cte};
use sql::cursor::is_op_at;
use sql::ident::{name_of, spelling_of};
use sql::lexer::{Op, Token, TokenKind};
use std::ops::Range;

/// How a table name is used at one position of a query.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NameRole {
    /// A row source that is followed by an alias.
    Aliased,
    /// A row source without an alias.
    Plain,
    /// The qualifier of a column.
    ColumnQualifier,
}

/// A reference to a system table in a query.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SystemTableName<T> {
    /// Token range of the name.
    pub tokens: Range<usize>,
    /// The table that is referenced.
    pub table: T,
    /// How the name is used, which decides its replacement text.
    pub role: NameRole,
}

impl<T> SystemTableName<T> {
    /// The unqualified table name, as the query spells it.
    pub fn spelling(&self, text: &[u8], tokens: &[Token]) -> String {
        let last = tokens.get(self.tokens.end - 1);
        last.and_then(|t| spelling_of(text, *t)).unwrap_or_default()
    }
}

/// Keywords that may follow a table that has no alias.
const KEYWORDS_AFTER_TABLE: [&[u8]; 24] = [
    b"WHERE",
    b"GROUP",
    b"ORDER",
    b"HAVING",
    b"LIMIT",
    b"UNION",
    b"EXCEPT",
    b"INTERSECT",
    b"JOIN",
    b"INNER",
    b"LEFT",
    b"RIGHT",
    b"CROSS",
    b"NATURAL",
    b"STRAIGHT_JOIN",
    b"ON",
    b"USING",
    b"FOR",
    b"LOCK",
    b"INTO",
    b"WINDOW",
    b"USE",
    b"FORCE",
    b"PROCEDURE",
];

/// Finds the references to those tables of `schema` that `which` recognizes, with `database` as the current
/// database. The result is empty unless at least one is a row source.
pub(crate) fn find_names<T: Copy>(
    database: Option<&str>,
    schema: &str,
    text: &[u8],
    tokens: &[Token],
    which: impl Fn(&str) -> Option<T>,
) -> Vec<SystemTableName<T>> {
    let is_here = database.is_some_and(|d| d.eq_ignore_ascii_case(schema));
    let is_dot = |i: usize| is_op_at(tokens, i, Op::Dot);
    let table = |i: usize| which(&name_of(text, *tokens.get(i)?)?);
    let positions = TablePositions::new(text, tokens);
    // A CTE of the same name shadows the table, at least in some scopes.
    let is_cte = |i: usize| {
        let name = name_of(text, tokens[i]);
        let is_named = |at: usize| name_of(text, tokens[at]) == name;
        (0..tokens.len()).any(|at| may_define_cte(text, tokens, at) && is_named(at))
    };
    let mut out = Vec::new();
    for (i, t) in tokens.iter().enumerate() {
        if !matches!(t.kind, TokenKind::Word | TokenKind::QuotedName) || i > 0 && is_dot(i - 1) {
            continue;
        }
        let is_schema = is_dot(i + 1)
            && name_of(text, *t).is_some_and(|name| name.eq_ignore_ascii_case(schema));
        let is_row_source = || positions.contains(i);
        let (end, table) = match (is_schema, is_here && !is_dot(i + 1)) {
            (true, _) => (i + 3, table(i + 2)),
            (false, true) => (i + 1, table(i).filter(|_| is_row_source() && !is_cte(i))),
            _ => continue,
        };
        let Some(table) = table else { continue };
        let role = if !is_row_source() {
            NameRole::ColumnQualifier
        } else if is_aliased(text, tokens.get(end)) {
            NameRole::Aliased
        } else {
            NameRole::Plain
        };
        out.push(SystemTableName {
            tokens: i..end,
            table,
            role,
        });
    }
    if out.iter().all(|n| n.role == NameRole::ColumnQualifier) {
        out.clear();
    }
    out
}

fn is_aliased(text: &[u8], next: Option<&Token>) -> bool {
    next.is_some_and(|t| match t.kind {
        TokenKind::QuotedName => true,
        TokenKind::Word => !is_any_word(text, *t, &KEYWORDS_AFTER_TABLE),
        _ => false,
    })
}
