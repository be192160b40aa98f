//! Determines from a read's tokens whether it is a point lookup by a unique key, and which session state it
//! depends on. Sessions that differ only in other state can share a pipeline.
//!
//! The analysis is conservative: an unrecognized statement depends on everything.

mod point_lookup;
pub(crate) mod required_key;

use crate::analyze::context::PlanContext;
use crate::analyze::scope::is_system_schema;
use crate::analyze::table_references::referenced_tables;
use crate::parse::functions::{self, NameQuoting};
use crate::parse::tokens::{is_any_word, is_word};
use catalog::Table;
use sql::cursor::Cursor;
use sql::ident::name_of;
use sql::lexer::{Op, Token, TokenKind};
use sql::{LexMode, ObjectName, Statement};

/// The access pattern of a read and the session state that it depends on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReadDependencies {
    /// The read is a point lookup: it finds at most one small row by an index, so it is known to be fast.
    pub unique: bool,
    /// The read may call a routine or read a variable, so any session setting may affect it.
    pub all_settings: bool,
    /// The read depends on the session's current database.
    pub database: bool,
}

/// Keywords that can precede a parenthesis without being a function call.
const KEYWORDS: [&[u8]; 24] = [
    b"IN", b"AND", b"OR", b"NOT", b"XOR", b"WHERE", b"ON", b"USING", b"FROM", b"SELECT", b"EXISTS",
    b"ANY", b"ALL", b"SOME", b"BETWEEN", b"LIKE", b"WHEN", b"THEN", b"ELSE", b"BY", b"HAVING",
    b"AS", b"UNION", b"JOIN",
];

impl ReadDependencies {
    /// The conservative result for an unrecognized statement.
    const EVERYTHING: ReadDependencies = ReadDependencies {
        unique: false,
        all_settings: true,
        database: true,
    };

    /// Analyzes a statement's tokens.
    pub fn of(ctx: PlanContext<'_>, text: &[u8], tokens: &[Token], statement: &Statement) -> Self {
        if !matches!(statement, Statement::Query) || !is_plain(ctx, text, tokens) {
            return Self::EVERYTHING;
        }
        let mut out = ReadDependencies {
            all_settings: false,
            ..Self::EVERYTHING
        };
        if let Some(one) = OneTable::of(text, tokens) {
            out.database = one.table.database.is_none() || reads_current_database(text, tokens);
            let table = ctx.table(&one.table);
            out.unique = table.is_some_and(|t| point_lookup::finds_one_small_row(t, &one, text));
        }
        out
    }
}

/// True if the statement runs nothing beyond its text: no routine, view, system table, variable or hint.
fn is_plain(ctx: PlanContext<'_>, text: &[u8], tokens: &[Token]) -> bool {
    let tables = referenced_tables(ctx.catalog, ctx.database, text, tokens).tables;
    if tables.is_empty() || tables.iter().any(|t| t.is_view()) {
        return false;
    }
    tokens.iter().enumerate().all(|(i, t)| match t.kind {
        TokenKind::SysVar | TokenKind::UserVar | TokenKind::Hint => false,
        TokenKind::Word | TokenKind::QuotedName => {
            let named = name_of(text, *t).is_some_and(|n| !is_system_schema(&n));
            named && is_harmless(ctx, text, tokens, i)
        }
        _ => true,
    })
}

/// False if the name at `at` calls a function that is not built in. A space before the parenthesis or a
/// database qualifier may select a stored function of the same name.
fn is_harmless(ctx: PlanContext<'_>, text: &[u8], tokens: &[Token], at: usize) -> bool {
    let t = tokens[at];
    let next = tokens.get(at + 1);
    let Some(open) = next.filter(|n| n.kind == TokenKind::Op(Op::LParen)) else {
        return true;
    };
    let dotted = at > 0 && tokens[at - 1].kind == TokenKind::Op(Op::Dot);
    if dotted || is_any_word(text, t, &KEYWORDS) {
        return !dotted;
    }
    let quoted = t.kind == TokenKind::QuotedName;
    let name = name_of(text, t).filter(|_| t.end == open.start);
    name.is_some_and(|n| functions::find(&n, NameQuoting::of(quoted), ctx.flavor).is_some())
}

/// True if the statement calls a function that returns the current database.
fn reads_current_database(text: &[u8], tokens: &[Token]) -> bool {
    tokens.iter().any(|t| {
        let name = name_of(text, *t);
        name.is_some_and(|n| functions::effects(n.as_bytes(), NameQuoting::Bare).database)
    })
}

/// `SELECT ... FROM [database.]table [[AS] alias] [WHERE ...]` without any other table reference.
struct OneTable<'t> {
    table: ObjectName,
    /// The tokens between SELECT and FROM.
    list: &'t [Token],
    /// The tokens after WHERE.
    condition: &'t [Token],
}

impl<'t> OneTable<'t> {
    fn of(text: &'t [u8], tokens: &'t [Token]) -> Option<Self> {
        let others = ["JOIN", "STRAIGHT_JOIN", "UNION", "WITH", "TABLE", "INTO"];
        let count = |w: &[u8]| tokens.iter().filter(|t| is_word(text, **t, w)).count();
        if count(b"SELECT") != 1
            || count(b"FROM") != 1
            || tokens.iter().any(|t| is_any_word(text, *t, &others))
        {
            return None;
        }
        let from = tokens.iter().position(|t| is_word(text, *t, b"FROM"))?;
        let mut c = Cursor::new(text, tokens, LexMode::default()).at(from + 1);
        let table = c.object_name()?;
        let clauses = ["WHERE", "ORDER", "LIMIT", "GROUP", "HAVING"];
        let ends = |c: Cursor<'_>| c.at_end() || c.is_op(Op::Semicolon) || c.is_any(&clauses);
        if !ends(c) {
            c.eat("AS");
            c.name()?;
        }
        ends(c).then_some(Self {
            table,
            list: tokens.get(1..from)?,
            condition: if c.eat("WHERE") { c.rest() } else { &[] },
        })
    }
}

/// True if a single-table UPDATE or DELETE without subqueries finds its row by a whole unique key.
pub(crate) fn changes_one_row(table: &Table, text: &[u8], tokens: &[Token]) -> bool {
    let at = sql::parse::top_level(tokens).find(|at| is_word(text, tokens[*at], b"WHERE"));
    at.is_some_and(|at| point_lookup::has_whole_key(table, &equalities(text, &tokens[at + 1..])))
}

/// Consumes `[[database.]table.]column = value`.
fn equality(cursor: &mut Cursor<'_>) -> Option<(String, Token)> {
    let column = cursor.column_name()?;
    cursor.expect_op(Op::Eq)?;
    cursor.eat_op(Op::Minus);
    let value = cursor.next()?;
    (value.is_literal() || value.kind == TokenKind::Param).then_some((column, value))
}

/// The columns and value tokens of a condition of the form `column = value AND ...`; empty for any other
/// form.
fn equalities(text: &[u8], condition: &[Token]) -> Vec<(String, Token)> {
    let mut c = Cursor::new(text, condition, LexMode::default());
    let mut out = Vec::new();
    while let Some(pair) = equality(&mut c) {
        out.push(pair);
        if c.at_end() || c.is_op(Op::Semicolon) || c.is_any(&["LIMIT", "ORDER"]) {
            return out;
        }
        if !c.eat("AND") {
            break;
        }
    }

    Vec::new()
}

#[cfg(test)]
mod tests;
