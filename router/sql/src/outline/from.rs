//! Locates the tables and join conditions of a FROM clause.

use super::{Outline, TokenRange};
use crate::Op;

/// The top-level parts of one item in a FROM list. Only the AST tells which condition belongs to which
/// tables: `a JOIN b JOIN c ON x ON y` joins b and c first.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FromParts {
    /// The table factors with their aliases and index hints, in text order.
    pub tables: Vec<TokenRange>,
    /// The ON conditions, in text order.
    pub conditions: Vec<TokenRange>,
}

#[derive(Clone, Copy)]
enum JoinPart {
    Table,
    Condition,
    UsingList,
}

/// Keywords that may precede JOIN.
const PREFIXES: [&str; 7] = [
    "INNER", "CROSS", "LEFT", "RIGHT", "OUTER", "NATURAL", "FULL",
];

impl Outline<'_> {
    /// Splits one item of a FROM list into its tables and conditions.
    pub fn join_parts(&self, item: TokenRange) -> FromParts {
        let mut out = FromParts::default();
        let mut start = item.start;
        let mut part = JoinPart::Table;
        for at in self.top_level(item) {
            // The table list of an UPDATE is one item.
            let is_join = self.is_word(at, &["JOIN", "STRAIGHT_JOIN"]) || self.is_op(at, Op::Comma);
            let is_on = self.is_word(at, &["ON"]);
            if !is_join && !is_on && !self.is_word(at, &["USING"]) {
                continue;
            }
            let mut end = at;
            while is_join && end > start && self.is_word(end - 1, &PREFIXES) {
                end -= 1;
            }
            out.put(TokenRange::new(start, end), part);
            start = at + 1;
            part = if is_join {
                JoinPart::Table
            } else if is_on {
                JoinPart::Condition
            } else {
                JoinPart::UsingList
            };
        }
        out.put(TokenRange::new(start, item.end), part);
        out
    }
}

impl FromParts {
    fn put(&mut self, range: TokenRange, part: JoinPart) {
        match part {
            JoinPart::Table => self.tables.push(range),
            JoinPart::Condition => self.conditions.push(range),
            JoinPart::UsingList => {}
        }
    }
}
