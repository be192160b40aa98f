//! Locates the clauses of SELECT, UPDATE and DELETE, and the clauses that follow a query body.

use super::{Outline, TokenRange};
use crate::lexer::{Op, TokenKind};

/// A clause with its keyword.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Clause {
    /// The whole clause: `WHERE a = 1`.
    pub whole: TokenRange,
    /// The part after the keyword: `a = 1`.
    pub content: TokenRange,
}

/// The clause positions of one SELECT, UPDATE or DELETE.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct SelectClauses {
    /// The select list; for UPDATE and DELETE, the tokens between the verb and the next clause.
    pub items: Option<Clause>,
    /// FROM.
    pub from: Option<Clause>,
    /// SET of an UPDATE.
    pub set: Option<Clause>,
    /// USING of a DELETE.
    pub using: Option<Clause>,
    /// WHERE.
    pub conditions: Option<Clause>,
    /// GROUP BY. Its content excludes WITH ROLLUP and WITH CUBE.
    pub group_by: Option<Clause>,
    /// HAVING.
    pub having: Option<Clause>,
    /// WINDOW.
    pub windows: Option<Clause>,
    /// Token index just past these clauses.
    pub end: u32,
}

/// The positions of the clauses that follow a query body.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct TailClauses {
    /// ORDER BY.
    pub order_by: Option<Clause>,
    /// LIMIT, or OFFSET and FETCH.
    pub limit: Option<Clause>,
    /// RETURNING.
    pub returning: Option<Clause>,
    /// Token index just past these clauses, including INTO, FOR UPDATE and similar.
    pub end: u32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Keyword {
    From,
    Set,
    Using,
    Where,
    Group,
    Having,
    Window,
    Order,
    Limit,
    Returning,
    /// INTO, in the middle or at the end of a SELECT.
    Into,
    /// FOR UPDATE, LOCK IN SHARE MODE, PROCEDURE.
    Rest,
    /// UNION, EXCEPT, INTERSECT.
    Operator,
}

/// The kind of statement, which decides the words that start a clause.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClauseGrammar {
    /// A query.
    Query,
    /// UPDATE or DELETE, which also have SET, USING and RETURNING.
    Dml,
}

/// A clause whose end has not been found yet.
#[derive(Clone, Copy)]
struct OpenClause {
    /// `None` before the first keyword.
    keyword: Option<Keyword>,
    start: u32,
    content: u32,
}

impl OpenClause {
    fn new(keyword: Option<Keyword>, start: u32, content: u32) -> Self {
        Self {
            keyword,
            start,
            content,
        }
    }

    fn close(self, end: u32) -> Clause {
        Clause {
            whole: TokenRange::new(self.start, end),
            content: TokenRange::new(self.content, end),
        }
    }
}

/// Modifiers between SELECT and the select list. Modifiers of UPDATE and DELETE count as part of the list.
pub const SELECT_MODIFIERS: [&str; 12] = [
    "ALL",
    "DISTINCT",
    "DISTINCTROW",
    "UNIQUE",
    "HIGH_PRIORITY",
    "STRAIGHT_JOIN",
    "SQL_SMALL_RESULT",
    "SQL_BIG_RESULT",
    "SQL_BUFFER_RESULT",
    "SQL_CACHE",
    "SQL_NO_CACHE",
    "SQL_CALC_FOUND_ROWS",
];

impl Outline<'_> {
    /// Locates the clauses of the SELECT, UPDATE or DELETE whose verb is at `verb` and that ends before
    /// `end`.
    pub fn select(&self, verb: u32, end: u32) -> SelectClauses {
        let mut out = SelectClauses::default();
        let mut start = verb + 1;
        while start < end && self.is_modifier(start) {
            start += 1;
        }
        let grammar = if self.is_word(verb, &["SELECT"]) {
            ClauseGrammar::Query
        } else {
            ClauseGrammar::Dml
        };
        let mut open = OpenClause::new(None, verb, start);
        let mut indexes = self.top_level(TokenRange::new(start, end)).peekable();
        let mut finish = end;
        while let Some(at) = indexes.next() {
            let Some((keyword, width)) = self.keyword(at, grammar) else {
                continue;
            };
            use Keyword::*;
            let is_tail = matches!(keyword, Order | Limit | Returning | Rest | Operator);
            // INTO may come before FROM or after all other clauses.
            let last_into = keyword == Into && open.keyword.is_some() && open.keyword != Some(Into);
            if is_tail || last_into {
                finish = at;
                break;
            }
            out.put(open, at);
            open = OpenClause::new(Some(keyword), at, at + width);
            for _ in 1..width {
                indexes.next();
            }
        }
        out.put(open, finish);
        out.end = finish;
        if let Some(group) = &mut out.group_by {
            let words = (
                group.content.end.saturating_sub(2),
                group.content.end.saturating_sub(1),
            );
            if self.is_word(words.0, &["WITH"]) && self.is_word(words.1, &["ROLLUP", "CUBE"]) {
                group.content.end -= 2;
            }
        }
        out
    }

    /// Locates the clauses in `range`, which follows a query body, an UPDATE or a DELETE.
    pub fn tail(&self, range: TokenRange, grammar: ClauseGrammar) -> TailClauses {
        let mut out = TailClauses::default();
        let mut open = OpenClause::new(None, range.start, range.start);
        for at in self.top_level(range) {
            let keyword = self.keyword(at, grammar);
            // OFFSET 5 ROWS FETCH NEXT 3 ROWS ONLY is one limit.
            let continues = matches!(
                (open.keyword, keyword),
                (Some(Keyword::Limit), Some((Keyword::Limit, _)))
            );
            let Some((keyword, width)) = keyword.filter(|_| !continues) else {
                continue;
            };
            out.put(open, at);
            if keyword == Keyword::Operator {
                out.end = at;
                return out;
            }
            open = OpenClause::new(Some(keyword), at, at + width);
        }
        out.put(open, range.end);
        out.end = range.end;
        out
    }

    /// The source query of an INSERT: from the start of `range` up to ON DUPLICATE KEY or RETURNING.
    pub fn insert_source(&self, range: TokenRange) -> TokenRange {
        let ends = |at: &u32| {
            self.is_word(*at, &["ON"]) && self.is_word(at + 1, &["DUPLICATE"])
                || self.is_word(*at, &["RETURNING"])
        };
        let end = self.top_level(range).find(ends);
        TokenRange::new(range.start, end.unwrap_or(range.end))
    }

    /// Token index just past the rows of the VALUES at `verb`, at most `end`.
    pub fn values(&self, verb: u32, end: u32) -> Option<u32> {
        if !self.is_word(verb, &["VALUES", "VALUE"]) {
            return None;
        }
        let mut rest = self.top_level(TokenRange::new(verb + 1, end));
        Some(
            rest.find(|at| self.keyword(*at, ClauseGrammar::Query).is_some())
                .unwrap_or(end),
        )
    }

    /// Parses the set operator at `at`; returns whether it has ALL, and the index just past it.
    pub fn set_operator(&self, at: u32) -> Option<(bool, u32)> {
        if !self.is_word(at, &["UNION", "EXCEPT", "INTERSECT"]) {
            return None;
        }
        match () {
            () if self.is_word(at + 1, &["ALL"]) => Some((true, at + 2)),
            () if self.is_word(at + 1, &["DISTINCT"]) => Some((false, at + 2)),
            () => Some((false, at + 1)),
        }
    }

    fn is_modifier(&self, at: u32) -> bool {
        self.is_word(at, &SELECT_MODIFIERS)
            || self.token(at).is_some_and(|t| t.kind == TokenKind::Hint)
    }

    /// Returns the clause keyword at the top-level index `at`, and its length in tokens.
    fn keyword(&self, at: u32, grammar: ClauseGrammar) -> Option<(Keyword, u32)> {
        if self.token(at)?.kind != TokenKind::Word {
            return None;
        }
        let is = |words: &[&str]| self.is_word(at, words);
        let is_dml = grammar == ClauseGrammar::Dml;
        let then = |words: &[&str]| self.is_word(at + 1, words);
        // USE INDEX FOR ORDER BY (i) is an index hint, not a clause.
        let hint = at > 0 && self.is_word(at - 1, &["FOR"]);
        Some(match () {
            () if is(&["FROM"]) => (Keyword::From, 1),
            () if is(&["WHERE"]) => (Keyword::Where, 1),
            () if is(&["GROUP"]) && then(&["BY"]) && !hint => (Keyword::Group, 2),
            () if is(&["HAVING"]) => (Keyword::Having, 1),
            () if is(&["ORDER"]) && then(&["BY"]) && !hint => (Keyword::Order, 2),
            () if is(&["LIMIT"]) => (Keyword::Limit, 1),
            () if is(&["FETCH"]) && then(&["FIRST", "NEXT"]) => (Keyword::Limit, 1),
            () if is(&["OFFSET"]) && self.is_word(at + 2, &["ROW", "ROWS"]) => (Keyword::Limit, 1),
            () if is(&["INTO"]) => (Keyword::Into, 1),
            () if is(&["UNION", "EXCEPT", "INTERSECT"]) => (Keyword::Operator, 1),
            () if is(&["FOR"]) && then(&["UPDATE", "SHARE"]) => (Keyword::Rest, 1),
            () if is(&["LOCK"]) && then(&["IN"]) => (Keyword::Rest, 1),
            () if is(&["PROCEDURE"]) => (Keyword::Rest, 1),
            () if is(&["WINDOW"]) && self.defines_window(at + 1) => (Keyword::Window, 1),
            () if is(&["RETURNING"]) && is_dml => (Keyword::Returning, 1),
            () if is(&["SET"]) && is_dml => (Keyword::Set, 1),
            () if is(&["USING"]) && is_dml && !self.is_op(at + 1, Op::LParen) => {
                (Keyword::Using, 1)
            }
            () => return None,
        })
    }

    /// True for `name AS (`. This check is needed because MariaDB allows WINDOW as an identifier.
    fn defines_window(&self, name: u32) -> bool {
        self.is_word(name + 1, &["AS"]) && self.is_op(name + 2, Op::LParen)
    }
}

impl TailClauses {
    fn put(&mut self, open: OpenClause, end: u32) {
        let clause = Some(open.close(end));
        match open.keyword {
            Some(Keyword::Order) => self.order_by = clause,
            Some(Keyword::Limit) => self.limit = clause,
            Some(Keyword::Returning) => self.returning = clause,
            _ => {}
        }
    }
}

impl SelectClauses {
    fn put(&mut self, open: OpenClause, end: u32) {
        let clause = Some(open.close(end));
        match open.keyword {
            None => self.items = clause,
            Some(Keyword::From) => self.from = clause,
            Some(Keyword::Set) => self.set = clause,
            Some(Keyword::Using) => self.using = clause,
            Some(Keyword::Where) => self.conditions = clause,
            Some(Keyword::Group) => self.group_by = clause,
            Some(Keyword::Having) => self.having = clause,
            Some(Keyword::Window) => self.windows = clause,
            _ => {}
        }
    }
}
