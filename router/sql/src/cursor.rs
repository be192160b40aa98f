//! A token cursor for the hand-written parsers.

use crate::budget;
use crate::ident::{ObjectName, is_one_of, name_of, spelling_of};
use crate::lexer::{Op, Token, TokenKind};
use crate::literal::string_of;
use crate::mode::LexMode;

/// True if there is a token at `at`, and it is `op`.
pub fn is_op_at(tokens: &[Token], at: usize, op: Op) -> bool {
    tokens.get(at).is_some_and(|t| t.kind == TokenKind::Op(op))
}

/// True if there is a token at `at`, and it is one of `words`, even after a dot.
pub fn is_any_word_at(text: &[u8], tokens: &[Token], at: usize, words: &[&str]) -> bool {
    budget::spend(1 + words.len() / 4);
    let word = tokens.get(at).filter(|t| t.kind == TokenKind::Word);
    word.is_some_and(|t| is_one_of(&text[t.range()], words))
}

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

    /// True if the next token is one of `words`.
    pub fn is_any(&self, words: &[&str]) -> bool {
        words.iter().any(|word| self.is_word(word))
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

    /// Consumes the next token if it is one of `words`.
    pub fn eat_any(&mut self, words: &[&str]) -> bool {
        self.eat_one(words).is_some()
    }

    /// Consumes `word`, or fails.
    pub fn expect_word(&mut self, word: &str) -> Option<()> {
        self.eat(word).then_some(())
    }

    /// True if the next token is `op`.
    pub fn is_op(&self, op: Op) -> bool {
        self.peek().is_some_and(|t| t.kind == TokenKind::Op(op))
    }

    /// True if the token `n` positions ahead is `op`.
    pub fn is_op_at(&self, n: usize, op: Op) -> bool {
        self.at(self.index + n).is_op(op)
    }

    /// Consumes `op` if it is next.
    pub fn eat_op(&mut self, op: Op) -> bool {
        let matched = self.is_op(op);
        self.index += usize::from(matched);
        matched
    }

    /// Consumes `op`, or fails.
    pub fn expect_op(&mut self, op: Op) -> Option<()> {
        self.eat_op(op).then_some(())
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

    /// Consumes a column name, which may be qualified with its table and database.
    pub fn column_name(&mut self) -> Option<String> {
        let mut name = self.spelling()?;
        while self.eat_op(Op::Dot) {
            name = self.spelling()?;
        }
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
        self.expect_op(Op::LParen)?;
        let names = self.list(Self::spelling)?;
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
        at.expect_op(Op::LParen)?;
        let parts = at.list(|c| {
            let name = if c.is_op(Op::LParen) {
                None
            } else {
                Some(c.spelling()?)
            };
            let has_length = c.is_op(Op::LParen);
            c.skip_item()?;
            Some((name, has_length))
        })?;
        at.expect_op(Op::RParen)?;
        *self = at;
        Some(parts)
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

    /// Consumes tokens and whole groups until `stop` holds or none remain. Fails in an unclosed group.
    pub fn skip_until(&mut self, stop: impl Fn(&Self) -> bool) -> Option<()> {
        while self.peek().is_some() && !stop(self) {
            if self.is_op(Op::LParen) {
                self.skip_group()?;
            } else {
                self.index += 1;
            }
        }
        Some(())
    }

    /// Consumes the rest of a list item, up to its comma, closing parenthesis or semicolon.
    pub fn skip_item(&mut self) -> Option<()> {
        self.skip_until(|c| c.is_op(Op::Comma) || c.is_op(Op::RParen) || c.is_op(Op::Semicolon))
    }

    /// Consumes `item [, item] ...`.
    pub fn list<T>(&mut self, mut item: impl FnMut(&mut Self) -> Option<T>) -> Option<Vec<T>> {
        let mut items = Vec::new();
        while items.is_empty() || self.eat_op(Op::Comma) {
            items.push(item(self)?);
        }
        Some(items)
    }

    /// Returns the remaining tokens.
    pub fn rest(&self) -> &'a [Token] {
        &self.tokens[self.index.min(self.tokens.len())..]
    }
}
