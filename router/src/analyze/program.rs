//! The analyzer of stored programs: procedures, functions, triggers, events and compound statements.
//!
//! [`Program`] yields the facts: parameters, statements, variables, calls, locks, and effects on the session
//! and the transaction. [`super::routine`], [`super::stored_function`] and [`super::trigger`] decide from
//! them where a program can run. Flow control is not parsed: every statement may run.

mod body;
mod calls;
mod declaration;
mod effects;
mod locks;

pub(super) use body::{AssignedItem, ProgramBody, into_list, starts_statement, statement_end};
pub use calls::{RoutineCall, calls_of, is_called};
pub(super) use declaration::Parameter;

use sql::cursor::{Cursor, is_any_word_at, is_op_at};
use sql::{LexMode, Op, Token};

/// A definition, a body or one statement. Each fact is computed when it is asked for.
#[derive(Debug, Clone, Copy)]
pub struct Program<'a> {
    pub(crate) text: &'a [u8],
    pub(crate) tokens: &'a [Token],
}

impl<'a> Program<'a> {
    /// The program that consists of these tokens of `text`.
    pub fn new(text: &'a [u8], tokens: &'a [Token]) -> Self {
        Self { text, tokens }
    }

    /// The part from token `start` on.
    pub(super) fn tail(self, start: usize) -> Self {
        Self::new(self.text, self.at(start).rest())
    }

    pub(super) fn at(self, at: usize) -> Cursor<'a> {
        Cursor::new(self.text, self.tokens, LexMode::default()).at(at)
    }

    /// True if the token is `word`, even after a dot.
    pub(super) fn is(self, at: usize, word: &str) -> bool {
        self.is_any(at, &[word])
    }

    pub(super) fn is_any(self, at: usize, words: &[&str]) -> bool {
        is_any_word_at(self.text, self.tokens, at, words)
    }

    /// Like [`Self::is_any`], for words that are separated by spaces.
    pub(super) fn is_listed(self, at: usize, list: &str) -> bool {
        list.split_ascii_whitespace().any(|word| self.is(at, word))
    }

    pub(super) fn is_op(self, at: usize, op: Op) -> bool {
        is_op_at(self.tokens, at, op)
    }

    pub(super) fn follows(self, at: usize, words: &[&str]) -> bool {
        at > 0 && self.is_any(at - 1, words)
    }

    pub(super) fn follows_dot(self, at: usize) -> bool {
        at > 0 && self.is_op(at - 1, Op::Dot)
    }

    /// The indexes of the tokens that are `word`, even after a dot.
    pub(super) fn positions(self, word: &str) -> impl Iterator<Item = usize> {
        (0..self.tokens.len()).filter(move |at| self.is(*at, word))
    }

    /// True if one of the keywords occurs.
    pub(super) fn has_any(self, words: &[&str]) -> bool {
        (0..self.tokens.len()).any(|at| self.at(at).is_any(words))
    }

    /// True if the keywords occur in a row.
    pub(super) fn has_phrase(self, words: &[&str]) -> bool {
        (0..self.tokens.len()).any(|at| self.at(at).eat_all(words))
    }
}
