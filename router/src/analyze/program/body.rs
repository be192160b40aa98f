//! The outline of a program's body: its statements on tables, and what it does with its variables.
//!
//! Flow control is not parsed. Every statement may run, and every declaration and assignment is assumed to
//! apply to the whole body.

use super::Program;
use super::declaration::{Parameter, list_items};
use crate::parse::tokens::{INSERT_MODIFIERS, item_starts};
use catalog::SameName;
use sql::Op;
use sql::cursor::Cursor;
use std::collections::BTreeMap;
use std::ops::Range;

/// Keywords after which `name = value` is a comparison.
const BEFORE_CONDITION: [&str; 9] = [
    "IF", "ELSEIF", "WHILE", "UNTIL", "WHEN", "AND", "OR", "NOT", "RETURN",
];

/// Keywords that start a compound statement.
const COMPOUND: [&str; 7] = ["BEGIN", "IF", "CASE", "LOOP", "WHILE", "REPEAT", "FOR"];
/// Condition items that SIGNAL sets.
const SIGNAL_ITEMS: [&str; 2] = ["MESSAGE_TEXT", "MYSQL_ERRNO"];

/// What an item of SET assigns.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AssignedItem {
    /// A column of a trigger's new row.
    NewColumn,
    /// A parameter, a variable of the outermost block, or an item of SIGNAL.
    Own,
    /// A variable of an inner block. Outside that block, its name refers to a system variable.
    Inner,
    /// Anything else, such as a system variable.
    Other,
}

/// How far the scan of a body has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Nesting {
    BeforeBlock,
    Outermost,
    Inner,
}

/// The outline of a body.
#[derive(Debug, Default)]
pub(crate) struct ProgramBody {
    /// The token ranges of the statements and subqueries that can access rows.
    pub statements: Vec<Range<usize>>,
    /// Local variables, loop variables and cursor parameters.
    pub declared: Vec<String>,
    /// The declared variables that may have fields, so that `name.column` need not refer to a table.
    pub records: Vec<String>,
    /// The variables that may be assigned.
    assigned: Vec<String>,
    /// The parameters and variables that are in scope in the whole body.
    outermost: Vec<String>,
    /// The items of SET and SIGNAL statements, by their first token.
    pub set_items: BTreeMap<usize, AssignedItem>,
    /// Some statement on a table is neither a query nor DML, for example HANDLER.
    pub has_other_table_statements: bool,
}

impl ProgramBody {
    /// Outlines `code`, which follows the parameter list if there is one.
    pub(crate) fn of(code: Program<'_>, parameters: &[Parameter]) -> Self {
        let mut body = Self {
            outermost: parameters.iter().map(|p| p.name.clone()).collect(),
            ..Self::default()
        };
        let mut nesting = Nesting::BeforeBlock;
        let mut c = code.at(0);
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
                body.has_other_table_statements = true;
            }
            nesting = match nesting {
                Nesting::BeforeBlock if c.is_word("BEGIN") => Nesting::Outermost,
                Nesting::BeforeBlock if c.is_any(&COMPOUND) => Nesting::Inner,
                Nesting::Outermost if c.is_word("BEGIN") => Nesting::Inner,
                same => same,
            };
            body.note_variables(c, nesting);
            for target in code.set_targets(c.index) {
                let item = body.assigned_item(code, target);
                body.set_items.insert(target, item);
            }
            c.next();
        }
        for at in 0..c.index {
            let targets = into_list(c.at(at)).unwrap_or_default();
            body.assigned
                .extend(targets.skip(1).filter_map(|i| c.at(i).name()));
        }
        body
    }

    /// True if the body may assign the parameter, or hide it behind a variable.
    pub(crate) fn may_change(&self, parameter: &str) -> bool {
        let mut names = self.declared.iter().chain(&self.assigned);
        names.any(|name| name.is_name(parameter))
    }

    /// False if a SET may assign anything but the program's own variables.
    pub(crate) fn sets_own_variables(&self) -> bool {
        self.set_items.values().all(|i| *i == AssignedItem::Own)
    }

    fn assigned_item(&self, code: Program<'_>, at: usize) -> AssignedItem {
        if code.is(at, "NEW") && code.is_op(at + 1, Op::Dot) && code.is_assigned(at + 2) {
            return AssignedItem::NewColumn;
        }
        let Some(name) = code.at(at).name().filter(|_| code.is_assigned(at)) else {
            return AssignedItem::Other;
        };
        if code.is_any(at, &SIGNAL_ITEMS) || self.outermost.iter().any(|own| own.is_name(&name)) {
            AssignedItem::Own
        } else if self.declared.iter().any(|inner| inner.is_name(&name)) {
            AssignedItem::Inner
        } else {
            AssignedItem::Other
        }
    }

    /// Records a declaration or assignment that starts at `cursor`.
    fn note_variables(&mut self, mut cursor: Cursor<'_>, nesting: Nesting) {
        let mut before = cursor.at(cursor.index.saturating_sub(1));
        if cursor.eat("DECLARE") {
            let mut names = Vec::from_iter(cursor.name());
            while cursor.eat_op(Op::Comma) {
                names.extend(cursor.name());
            }
            if nesting == Nesting::Outermost && !cursor.is_any(&["CONDITION", "CURSOR", "HANDLER"])
            {
                self.outermost.extend(names.iter().cloned());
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

impl Program<'_> {
    /// The first token of each item, if the token at `at` is the SET of a SET or SIGNAL statement.
    pub(super) fn set_targets(self, at: usize) -> Vec<usize> {
        // SET('a', 'b'), or VARCHAR(9) CHARACTER SET latin1.
        let is_type = || self.is_op(at + 1, Op::LParen) || self.follows(at, &["CHARACTER", "CHAR"]);
        if !self.at(at).is_word("SET") || is_type() || self.sets_columns(at) {
            return Vec::new();
        }
        item_starts(self.text, self.tokens, at + 1)
    }

    /// True for the SET clause of UPDATE, INSERT or LOAD DATA: one of these verbs precedes it in the
    /// statement.
    fn sets_columns(self, at: usize) -> bool {
        let begins = ["BEGIN", "THEN", "ELSE", "DO", "LOOP", "REPEAT", "ROW"];
        for i in (0..at).rev() {
            if self.is_op(i, Op::Semicolon) || self.is_any(i, &begins) {
                return false;
            }
            // A trigger event, or a function such as REPLACE(a, b, c).
            let is_call = self.is_op(i + 1, Op::LParen);
            let is_column = self.follows_dot(i);
            let of_event = self.follows(i, &["BEFORE", "AFTER", "OR", "FOR", "KEY"]);
            let of_other = is_call || is_column || of_event;
            if self.is_any(i, &["UPDATE", "INSERT", "REPLACE", "LOAD"]) && !of_other {
                return true;
            }
        }
        false
    }

    /// True if `=` or `:=` follows the token.
    pub(super) fn is_assigned(self, at: usize) -> bool {
        self.is_op(at + 1, Op::Eq) || self.is_op(at + 1, Op::Assign)
    }
}

/// True at the first keyword of a query or DML statement.
pub(crate) fn starts_statement(c: Cursor<'_>) -> bool {
    c.is_any(&["SELECT", "WITH", "UPDATE", "DELETE"])
        || c.is_any(&["INSERT", "REPLACE"]) && !c.is_op_at(1, Op::LParen)
}

/// The index of the semicolon or closing parenthesis that ends the statement at `c`.
pub(crate) fn statement_end(mut c: Cursor<'_>) -> usize {
    c.skip_until(|c| c.is_op(Op::Semicolon) || c.is_op(Op::RParen));
    c.index
}

/// The token range of `INTO a, @b, r.c` if such a list of variables starts at `cursor`.
pub(crate) fn into_list(mut cursor: Cursor<'_>) -> Option<Range<usize>> {
    let start = cursor.index;
    cursor.expect_word("INTO")?;
    let before = cursor.at(start.checked_sub(1)?);
    if before.is_any(&["INSERT", "REPLACE"]) || before.is_any(&INSERT_MODIFIERS) {
        return None;
    }
    while cursor.next().is_some() && (cursor.eat_op(Op::Comma) || cursor.eat_op(Op::Dot)) {}
    Some(start..cursor.index)
}
