//! A token cursor for the hand-written parsers.

use crate::budget;
use crate::ident::{ObjectName, name_of, spelling_of};
use crate::lexer::{Op, Token, TokenKind};
use crate::literal::string_of;
use crate::mode::LexMode;

/// A position in a token list. Methods consume tokens only where their documentation says so.
#[derive(Debug, Clone, Copy)]
pub struct Cursor<'a> {
    /// The statement's text.
    pub text: &'a [u8],
    tokens: &'a [Token],
    /// Index of the next token.
    pub index: usize,
    /// The mode used to unescape string literals.
    pub mode: LexMode,
}

impl<'a> Cursor<'a> {
    /// Creates a cursor at the first token.
    pub fn new(text: &'a [u8], tokens: &'a [Token], mode: LexMode) -> Self {
        Self {
            text,
            tokens,
            index: 0,
            mode,
        }
    }

    /// Returns a cursor over the same tokens at `index`.
    pub fn at(&self, index: usize) -> Self {
        Self { index, ..*self }
    }

    /// Returns the next token.
    pub fn peek(&self) -> Option<Token> {
        budget::spend(1);
        self.tokens.get(self.index).copied()
    }

    /// Returns the token `n` positions ahead.
    pub fn peek_at(&self, n: usize) -> Option<Token> {
        budget::spend(1);
        self.tokens.get(self.index + n).copied()
    }

    /// Consumes the next token.
    #[allow(clippy::should_implement_trait)] // `Cursor` is `Copy` and is never iterated over
    pub fn next(&mut self) -> Option<Token> {
        let t = self.peek()?;
        self.index += 1;
        Some(t)
    }

    /// True if no tokens remain other than semicolons.
    pub fn at_end(&self) -> bool {
        self.tokens[self.index.min(self.tokens.len())..]
            .iter()
            .all(|t| t.kind == TokenKind::Op(Op::Semicolon))
    }

    /// Byte offset of the next token, or the length of the text at the end.
    pub fn position(&self) -> usize {
        self.peek().map_or(self.text.len(), |t| t.start as usize)
    }

    /// Byte offset just past the last consumed token.
    pub fn end_of_last(&self) -> usize {
        match self.index.checked_sub(1).and_then(|i| self.tokens.get(i)) {
            Some(t) => t.end as usize,
            None => 0,
        }
    }

    /// The bytes of a token.
    pub fn bytes(&self, t: Token) -> &'a [u8] {
        &self.text[t.range()]
    }

    /// True if the token `n` positions ahead is the unquoted `word`, ignoring case.
    pub fn is_word_at(&self, n: usize, word: &str) -> bool {
        let is_it = |t: Token| {
            t.kind == TokenKind::Word && self.bytes(t).eq_ignore_ascii_case(word.as_bytes())
        };
        // After a dot, every word is an identifier: `t.returning`.
        let before = (self.index + n).checked_sub(1);
        self.peek_at(n).is_some_and(is_it) && !before.is_some_and(|i| self.at(i).is_op(Op::Dot))
    }

    /// True if the next token is `word`.
    pub fn is_word(&self, word: &str) -> bool {
        self.is_word_at(0, word)
    }

    /// Consumes `word` if it is next.
    pub fn eat(&mut self, word: &str) -> bool {
        let matched = self.is_word(word);
        self.index += usize::from(matched);
        matched
    }

    /// Consumes the sequence `words` if all of it is next; otherwise consumes nothing.
    pub fn eat_all(&mut self, words: &[&str]) -> bool {
        let matched = words.iter().enumerate().all(|(i, w)| self.is_word_at(i, w));
        if matched {
            self.index += words.len();
        }
        matched
    }

    /// Consumes the next token if it is one of `words`, and returns the match.
    pub fn eat_one<'w>(&mut self, words: &[&'w str]) -> Option<&'w str> {
        words.iter().copied().find(|w| self.eat(w))
    }

    /// True if the next token is `op`.
    pub fn is_op(&self, op: Op) -> bool {
        self.peek().is_some_and(|t| t.kind == TokenKind::Op(op))
    }

    /// Consumes `op` if it is next.
    pub fn eat_op(&mut self, op: Op) -> bool {
        let matched = self.is_op(op);
        self.index += usize::from(matched);
        matched
    }

    /// Consumes an identifier, case-folded if the servers fold names.
    pub fn name(&mut self) -> Option<String> {
        let name = name_of(self.text, self.peek()?)?;
        self.index += 1;
        Some(name)
    }

    /// Consumes an identifier, preserving its case ([`spelling_of`]).
    pub fn spelling(&mut self) -> Option<String> {
        let name = spelling_of(self.text, self.peek()?)?;
        self.index += 1;
        Some(name)
    }

    /// Consumes a trigger name, which is case-sensitive even where its database name is not.
    pub(crate) fn trigger_name(&mut self) -> Option<ObjectName> {
        let database = self.object_name()?.database;
        let name = self.at(self.index - 1).spelling()?;
        Some(ObjectName { database, name })
    }

    /// Consumes `name` or `database.name`.
    pub fn object_name(&mut self) -> Option<ObjectName> {
        let first = self.name()?;
        if self.is_op(Op::Dot) {
            self.index += 1;
            return Some(ObjectName {
                database: Some(first),
                name: self.name()?,
            });
        }
        Some(ObjectName {
            database: None,
            name: first,
        })
    }

    /// Consumes a string literal.
    pub fn string(&mut self) -> Option<String> {
        let s = string_of(self.text, self.peek()?, self.mode)?;
        self.index += 1;
        Some(s)
    }

    /// Consumes an identifier (preserving its case) or a string literal.
    pub fn name_or_string(&mut self) -> Option<String> {
        self.spelling().or_else(|| self.string())
    }

    /// Consumes `( name, name, ... )`. On failure the cursor is at the offending token.
    pub fn name_list(&mut self) -> Option<Vec<String>> {
        self.eat_op(Op::LParen).then_some(())?;
        let mut names = vec![self.spelling()?];
        while self.eat_op(Op::Comma) {
            names.push(self.spelling()?);
        }
        self.eat_op(Op::RParen).then_some(names)
    }

    /// Consumes `()` if it is next.
    pub(crate) fn eat_empty_parentheses(&mut self) -> bool {
        let matched = self.is_op(Op::LParen) && self.at(self.index + 1).is_op(Op::RParen);
        self.index += 2 * usize::from(matched);
        matched
    }

    /// Consumes the column list of a key, skipping prefix lengths and sort directions. The syntax is not
    /// validated, so use this only for statements that a server also parses.
    pub(crate) fn key_columns(&mut self) -> Option<Vec<String>> {
        let list = self.names_with_lengths()?;
        list.into_iter().map(|(name, _)| name).collect()
    }

    /// Consumes the column list of an index and returns the fully indexed columns, omitting column prefixes
    /// and expressions.
    pub(crate) fn fully_indexed_columns(&mut self) -> Option<Vec<String>> {
        let list = self.names_with_lengths()?.into_iter();
        let whole = list.filter(|(_, has_length)| !has_length);
        Some(whole.filter_map(|(name, _)| name).collect())
    }

    fn names_with_lengths(&mut self) -> Option<Vec<(Option<String>, bool)>> {
        let mut at = *self;
        if !at.eat_op(Op::LParen) {
            return None;
        }
        let mut out = Vec::new();
        loop {
            let name = if at.is_op(Op::LParen) {
                None
            } else {
                Some(at.spelling()?)
            };
            out.push((name, at.is_op(Op::LParen)));
            while !at.is_op(Op::Comma) && !at.is_op(Op::RParen) {
                if at.is_op(Op::LParen) {
                    at.skip_group()?;
                } else {
                    at.next()?;
                }
            }
            if at.eat_op(Op::RParen) {
                *self = at;
                return Some(out);
            }
            at.next();
        }
    }

    /// Consumes the parenthesized group that starts at the next token.
    pub fn skip_group(&mut self) -> Option<()> {
        let mut depth = 0usize;
        loop {
            match self.next()?.kind {
                TokenKind::Op(Op::LParen) => depth += 1,
                TokenKind::Op(Op::RParen) => depth = depth.checked_sub(1)?,
                _ => {}
            }
            if depth == 0 {
                return Some(());
            }
        }
    }

    /// Returns the remaining tokens.
    pub fn rest(&self) -> &'a [Token] {
        &self.tokens[self.index.min(self.tokens.len())..]
    }
}
