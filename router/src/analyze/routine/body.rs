//! The outline of a routine body: its statements on tables, and what it does with its variables.
//!
//! Flow control is not parsed. Every statement may run, and every declaration and assignment is assumed to
//! apply to the whole body.

use crate::analyze::routine::declaration::{kind_of, list_items};
use crate::analyze::stored_function::sets_own_variables;
use crate::parse::tokens::INSERT_MODIFIERS;
use catalog::SameName;
use sql::cursor::Cursor;
use sql::{LexMode, Op, Token, TokenKind};
use std::ops::Range;

/// Keywords after which `name = value` is a comparison.
const BEFORE_CONDITION: [&str; 9] = [
    "IF", "ELSEIF", "WHILE", "UNTIL", "WHEN", "AND", "OR", "NOT", "RETURN",
];

/// The outline of a body.
#[derive(Debug, Default)]
pub(super) struct RoutineBody {
    /// The token ranges of the statements and subqueries that can access rows.
    pub statements: Vec<Range<usize>>,
    /// Local variables, loop variables and cursor parameters.
    pub declared: Vec<String>,
    /// The declared variables that may have fields, so that `name.column` need not refer to a table.
    pub records: Vec<String>,
    /// The variables that may be assigned.
    pub assigned: Vec<String>,
}

impl RoutineBody {
    /// Outlines the tokens from `start` to the end.
    pub(super) fn of(start: Cursor<'_>) -> Self {
        let mut body = Self::default();
        let mut c = start;
        while c.peek().is_some() {
            if starts_statement(c) {
                let end = statement_end(c);
                body.statements.push(c.index..end);
                c.index = end;
                continue;
            }
            let opens_table = c.is_word("HANDLER") && !c.is_word_at(1, "FOR");
            if opens_table || c.is_word("TABLE") || c.is_word("TABLES") {
                body.statements.push(c.index..statement_end(c));
            }
            body.note_variables(c);
            c.next();
        }
        for at in start.index..c.index {
            let targets = into_list(c.at(at)).unwrap_or_default();
            body.assigned
                .extend(targets.skip(1).filter_map(|i| c.at(i).name()));
        }
        body
    }

    /// True if the body may assign the parameter, or hide it behind a variable.
    pub(super) fn may_change(&self, parameter: &str) -> bool {
        let mut names = self.declared.iter().chain(&self.assigned);
        names.any(|name| name.is_name(parameter))
    }

    /// True if the routine, given by all its tokens, may set a system or user variable or open a HANDLER.
    pub(super) fn may_change_session(&self, text: &[u8], tokens: &[Token]) -> bool {
        let c = Cursor::new(text, tokens, LexMode::default());
        let keyword = kind_of(text, tokens).map_or(0, |(_, at)| at);
        let from_list = (keyword..tokens.len()).skip_while(|at| !c.at(*at).is_op(Op::LParen));
        let is_control = |at: &usize| !self.statements.iter().any(|s| s.contains(at));
        let control = Vec::from_iter(from_list.filter(is_control).map(|at| tokens[at]));
        tokens[keyword..]
            .iter()
            .any(|t| t.kind == TokenKind::UserVar)
            || !self
                .statements
                .iter()
                .all(|s| starts_statement(c.at(s.start)))
            || !sets_own_variables(text, &control)
    }

    /// Records a declaration or assignment that starts at `cursor`.
    fn note_variables(&mut self, mut cursor: Cursor<'_>) {
        let mut before = cursor.at(cursor.index.saturating_sub(1));
        if cursor.eat("DECLARE") {
            let mut names = Vec::from_iter(cursor.name());
            while cursor.eat_op(Op::Comma) {
                names.extend(cursor.name());
            }
            if cursor.is_word("ROW") {
                self.records.extend(names.iter().cloned());
            } else if cursor.eat("CURSOR") {
                let items = list_items(cursor).unwrap_or_default().0.into_iter();
                names.extend(items.flatten().filter_map(|at| cursor.at(at).name()));
            }
            self.declared.extend(names);
        } else if cursor.eat("FOR") {
            let name = cursor.name().filter(|_| cursor.is_word("IN"));
            self.records.extend(name.clone());
            self.declared.extend(name);
        } else if let Some(name) = cursor.name()
            && (cursor.is_op(Op::Eq) || cursor.is_op(Op::Assign))
            && !before.is_op(Op::LParen)
            && before.eat_one(&BEFORE_CONDITION).is_none()
        {
            self.assigned.push(name);
        }
    }
}

/// True at the first keyword of a query or DML statement.
pub(super) fn starts_statement(c: Cursor<'_>) -> bool {
    c.is_any(&["SELECT", "WITH", "UPDATE", "DELETE"])
        || c.is_any(&["INSERT", "REPLACE"]) && !c.is_op_at(1, Op::LParen)
}

/// The index of the semicolon or closing parenthesis that ends the statement at `c`.
pub(super) fn statement_end(mut c: Cursor<'_>) -> usize {
    c.skip_until(|c| c.is_op(Op::Semicolon) || c.is_op(Op::RParen));
    c.index
}

/// The token range of `INTO a, @b, r.c` if such a list of variables starts at `cursor`.
pub(super) fn into_list(mut cursor: Cursor<'_>) -> Option<Range<usize>> {
    let start = cursor.index;
    cursor.expect_word("INTO")?;
    let before = cursor.at(start.checked_sub(1)?);
    if before.is_any(&["INSERT", "REPLACE"]) || before.is_any(&INSERT_MODIFIERS) {
        return None;
    }
    while cursor.next().is_some() && (cursor.eat_op(Op::Comma) || cursor.eat_op(Op::Dot)) {}
    Some(start..cursor.index)
}
