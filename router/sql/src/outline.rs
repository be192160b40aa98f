//! Locates the clauses of a query as token ranges.
//!
//! The AST gives a statement's meaning, but its spans omit keywords and parentheses, so they do not delimit
//! clauses. Outside parentheses, a query's reserved words can only introduce clauses, so tokens and matched
//! parentheses are enough to find them. Code that combines the outline with the AST must check that they
//! agree, and must not extract text from a statement where they do not.

mod condition;
mod from;
mod select;
mod unaliased_items;

pub use from::FromParts;
pub use select::{Clause, ClauseGrammar, SELECT_MODIFIERS, SelectClauses, TailClauses};

use crate::budget;
use crate::lexer::{Op, Token, TokenKind};

/// A half-open range of token indexes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TokenRange {
    /// Index of the first token.
    pub start: u32,
    /// Index just past the last token.
    pub end: u32,
}

impl TokenRange {
    /// Creates the range `start..end`.
    pub fn new(start: u32, end: u32) -> Self {
        Self { start, end }
    }

    /// True if the range has no tokens.
    pub fn is_empty(self) -> bool {
        self.start >= self.end
    }

    /// True if `inner` lies entirely within this range.
    pub fn holds(self, inner: Self) -> bool {
        self.start <= inner.start && inner.end <= self.end
    }

    /// Returns the byte range from the first token to the last; empty if there are no tokens.
    pub fn bytes(self, tokens: &[Token]) -> std::ops::Range<usize> {
        let text_end = tokens.last().map_or(0, |t| t.end);
        let first = tokens
            .get(self.start as usize)
            .map_or(text_end, |t| t.start);
        let last = (self.end as usize)
            .checked_sub(1)
            .and_then(|i| tokens.get(i));
        let end = last.map_or(first, |t| t.end).max(first);
        first as usize..end as usize
    }
}

/// A statement's tokens with its parentheses matched.
#[derive(Debug)]
pub struct Outline<'a> {
    text: &'a [u8],
    tokens: &'a [Token],
    /// For each parenthesis, the index of its match; 0 for all other tokens.
    partner: Vec<u32>,
}

impl<'a> Outline<'a> {
    /// Matches the parentheses; returns `None` if they are unbalanced.
    pub fn new(text: &'a [u8], tokens: &'a [Token]) -> Option<Self> {
        let mut partner = vec![0; tokens.len()];
        let mut open = Vec::new();
        for (i, t) in tokens.iter().enumerate() {
            match t.kind {
                TokenKind::Op(Op::LParen) => open.push(i),
                TokenKind::Op(Op::RParen) => {
                    let first: usize = open.pop()?;
                    partner[first] = u32::try_from(i).ok()?;
                    partner[i] = first as u32;
                }
                _ => {}
            }
        }
        open.is_empty().then_some(Self {
            text,
            tokens,
            partner,
        })
    }

    /// The range of all tokens except trailing semicolons.
    pub fn whole(&self) -> TokenRange {
        let is_end = |t: &Token| t.kind != TokenKind::Op(Op::Semicolon);
        let end = self.tokens.iter().rposition(is_end).map_or(0, |i| i + 1);
        TokenRange::new(0, end as u32)
    }

    /// The contents of the parentheses that open at `open`; `None` if that token is not `(`.
    pub fn inside(&self, open: u32) -> Option<TokenRange> {
        match self.partner.get(open as usize) {
            Some(&close) if close > open => Some(TokenRange::new(open + 1, close)),
            _ => None,
        }
    }

    /// The contents of the parentheses that close at `close`; `None` if that token is not `)`.
    pub fn closed_by(&self, close: u32) -> Option<TokenRange> {
        if self.is_op(close, Op::RParen) {
            self.inside(*self.partner.get(close as usize)?)
        } else {
            None
        }
    }

    /// The contents of `range` without its parentheses, if it is exactly one parenthesized group.
    pub fn strip_parentheses(&self, range: TokenRange) -> Option<TokenRange> {
        self.inside(range.start).filter(|r| r.end + 1 == range.end)
    }

    /// The token at an index.
    pub fn token(&self, at: u32) -> Option<Token> {
        budget::spend(1);
        self.tokens.get(at as usize).copied()
    }

    /// True if the token at `at` is `op`.
    pub fn is_op(&self, at: u32, op: Op) -> bool {
        self.token(at).is_some_and(|t| t.kind == TokenKind::Op(op))
    }

    /// True if the token at `at` is one of `words`, unquoted and not after a dot (where it is an identifier).
    pub fn is_word(&self, at: u32, words: &[&str]) -> bool {
        let after_dot = at > 0 && self.is_op(at - 1, Op::Dot);
        self.token(at).is_some_and(|t| {
            let raw = &self.text[t.range()];
            t.kind == TokenKind::Word
                && !after_dot
                && words.iter().any(|w| raw.eq_ignore_ascii_case(w.as_bytes()))
        })
    }

    /// Splits `range` at its top-level commas.
    pub fn list(&self, range: TokenRange) -> Vec<TokenRange> {
        self.split(range, |at| self.is_op(at, Op::Comma))
    }

    fn split(&self, range: TokenRange, is_separator: impl Fn(u32) -> bool) -> Vec<TokenRange> {
        let mut start = range.start;
        let mut out = Vec::new();
        for at in self.top_level(range).filter(|at| is_separator(*at)) {
            out.push(TokenRange::new(start, at));
            start = at + 1;
        }
        out.push(TokenRange::new(start, range.end));
        out
    }

    /// Indexes of the top-level tokens in `range`. A parenthesized group yields only its opening parenthesis.
    fn top_level(&self, range: TokenRange) -> impl Iterator<Item = u32> {
        let mut next = range.start;
        std::iter::from_fn(move || {
            let at = next;
            if at >= range.end {
                return None;
            }
            next = self.partner[at as usize].max(at) + 1;
            Some(at)
        })
    }
}

#[cfg(test)]
mod tests;
