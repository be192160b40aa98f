//! A position in a range of tokens.

use sql::ident::{name_of, spelling_of};
use sql::{ObjectName, Op, Token, TokenKind};
use std::ops::Range;

/// Limit on nesting, which bounds the stack, and the work that is repeated after unknown syntax.
const DEPTH_MAX: u32 = 24;

/// Words that are never a column or an alias where the parser expects one.
const KEYWORDS: &str = "ALL AND ANY AS ASC BETWEEN BINARY CASE COLLATE CROSS CURRENT_DATE CURRENT_ROLE \
    CURRENT_TIME CURRENT_TIMESTAMP CURRENT_USER DEFAULT DESC DISTINCT DIV DUAL ELSE END ESCAPE EXCEPT EXISTS \
    FALSE FETCH FOR FORCE FROM GROUP HAVING IGNORE IN INNER INTERSECT INTERVAL INTO IS JOIN LATERAL LEFT \
    LIKE LIMIT LOCALTIME LOCALTIMESTAMP LOCK MOD NATURAL NOT NULL OFFSET ON OR ORDER OVER PARTITION \
    PROCEDURE REGEXP RETURNING RIGHT RLIKE SELECT SET SOME STRAIGHT_JOIN THEN TRUE UNION UNKNOWN USE USING \
    UTC_DATE UTC_TIME UTC_TIMESTAMP VALUES WHEN WHERE WINDOW WITH XOR \\N";

/// Reads the tokens `at..end`. Its methods return `None` for unknown syntax.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Parser<'a> {
    text: &'a [u8],
    tokens: &'a [Token],
    pub at: usize,
    pub end: usize,
    depth: u32,
}

impl<'a> Parser<'a> {
    pub(crate) fn new(text: &'a [u8], tokens: &'a [Token]) -> Self {
        let end = tokens
            .iter()
            .rposition(|t| t.kind != TokenKind::Op(Op::Semicolon));
        Self {
            text,
            tokens,
            at: 0,
            end: end.map_or(0, |last| last + 1),
            depth: 0,
        }
    }

    /// Returns a parser for a part of the tokens.
    pub(crate) fn within(&self, range: Range<usize>) -> Self {
        Self {
            at: range.start,
            end: range.end,
            ..*self
        }
    }

    /// Like [`Self::within`], one level deeper.
    pub(crate) fn nested(&self, range: Range<usize>) -> Option<Self> {
        let depth = self.depth + 1;
        (depth <= DEPTH_MAX).then(|| Self {
            depth,
            ..self.within(range)
        })
    }

    pub(crate) fn is_done(&self) -> bool {
        self.at >= self.end
    }

    fn token(&self, ahead: usize) -> Option<Token> {
        self.tokens[..self.end].get(self.at + ahead).copied()
    }

    pub(crate) fn kind(&self, ahead: usize) -> Option<TokenKind> {
        self.token(ahead).map(|token| token.kind)
    }

    /// Returns the next token if it is an unquoted word.
    pub(crate) fn word(&self) -> Option<&'a str> {
        let token = self.token(0).filter(|t| t.kind == TokenKind::Word)?;
        std::str::from_utf8(&self.text[token.range()]).ok()
    }

    /// Returns the next token if it is an integer.
    pub(crate) fn integer(&self) -> Option<u32> {
        let token = self.token(0).filter(|t| t.kind == TokenKind::Int)?;
        std::str::from_utf8(&self.text[token.range()])
            .ok()?
            .parse()
            .ok()
    }

    /// Returns true if the next token is one of these space-separated keywords, and not part of a name.
    pub(crate) fn is_any(&self, words: &str) -> bool {
        let is_qualified = self.at > 0 && self.tokens[self.at - 1].kind == TokenKind::Op(Op::Dot);
        let is_listed = |word: &str| words.split(' ').any(|w| w.eq_ignore_ascii_case(word));
        self.word().is_some_and(is_listed) && !is_qualified
    }

    /// Consumes a sequence of space-separated words if all of it is next.
    pub(crate) fn eat(&mut self, words: &str) -> bool {
        let mut after = *self;
        for word in words.split(' ') {
            if !after.is_any(word) {
                return false;
            }
            after.at += 1;
        }
        *self = after;
        true
    }

    pub(crate) fn expect(&mut self, words: &str) -> Option<()> {
        self.eat(words).then_some(())
    }

    pub(crate) fn is_op(&self, op: Op) -> bool {
        self.kind(0) == Some(TokenKind::Op(op))
    }

    pub(crate) fn eat_op(&mut self, op: Op) -> bool {
        let is_next = self.is_op(op);
        self.at += usize::from(is_next);
        is_next
    }

    /// Returns true if a parenthesis follows the next token without a space.
    pub(crate) fn is_call(&self) -> bool {
        let both = self.token(0).zip(self.token(1));
        both.is_some_and(|(name, next)| {
            next.kind == TokenKind::Op(Op::LParen) && name.end == next.start
        })
    }

    fn name_token(&mut self) -> Option<Token> {
        let is_name = |t: &Token| matches!(t.kind, TokenKind::Word | TokenKind::QuotedName);
        let token = self
            .token(0)
            .filter(|t| is_name(t) && !self.is_any(KEYWORDS))?;
        self.at += 1;
        Some(token)
    }

    /// Consumes the name of a database, table or table alias.
    pub(crate) fn name(&mut self) -> Option<String> {
        name_of(self.text, self.name_token()?)
    }

    /// Consumes the name of a column.
    pub(crate) fn column_name(&mut self) -> Option<String> {
        spelling_of(self.text, self.name_token()?)
    }

    /// Returns the next token's text between its quotes, which may be an alias.
    pub(crate) fn string_alias(&self) -> Option<String> {
        match &self.text[self.token(0)?.range()] {
            [b'\'' | b'"', name @ .., _] => Some(String::from_utf8_lossy(name).into_owned()),
            _ => None,
        }
    }

    pub(crate) fn object_name(&mut self) -> Option<ObjectName> {
        let name = self.name()?;
        if self.is_op(Op::Dot) && self.kind(1) != Some(TokenKind::Op(Op::Star)) {
            self.at += 1;
            return Some(ObjectName {
                database: Some(name),
                name: self.name()?,
            });
        }
        Some(ObjectName {
            database: None,
            name,
        })
    }

    /// Consumes tokens until `is_end` holds outside parentheses, and returns them.
    pub(crate) fn until(&mut self, is_end: impl Fn(&Self) -> bool) -> Range<usize> {
        let start = self.at;
        let mut depth = 0_usize;
        while !self.is_done() && (depth > 0 || !is_end(self)) {
            depth = (depth + usize::from(self.is_op(Op::LParen)))
                .saturating_sub(self.is_op(Op::RParen).into());
            self.at += 1;
        }
        start..self.at
    }

    /// Consumes a parenthesized group, and returns a parser for its contents.
    pub(crate) fn group(&mut self) -> Option<Self> {
        self.eat_op(Op::LParen).then_some(())?;
        let contents = self.until(|p| p.is_op(Op::RParen));
        self.eat_op(Op::RParen).then(|| self.nested(contents))?
    }

    /// Splits the remaining tokens at commas.
    pub(crate) fn list(mut self) -> Vec<Self> {
        let mut all = Vec::new();
        while !self.is_done() {
            let range = self.until(|p| p.is_op(Op::Comma));
            all.push(self.within(range));
            self.at += 1;
        }
        all
    }

    /// Returns true if one of these keywords occurs in the remaining tokens, at any depth.
    pub(crate) fn contains(&self, words: &str) -> bool {
        (self.at..self.end).any(|at| self.within(at..self.end).is_any(words))
    }
}
