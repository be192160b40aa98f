//! The list of tables in CHECKSUM TABLE and the like, of which each shard gets those that it has.

use crate::traits::is_word;
use sql::{ObjectName, Op, Token, TokenKind};
use std::ops::Range;

/// A statement with the places of its tables.
#[derive(Debug)]
pub struct TableList<'t> {
    text: &'t [u8],
    tokens: &'t [Token],
    /// The tokens of each.
    names: Vec<Range<usize>>,
}

impl<'t> TableList<'t> {
    /// `None` for an ANALYZE with a clause behind the list, which is not about all of its tables.
    pub fn of(text: &'t [u8], tokens: &'t [Token], tables: &[ObjectName]) -> Option<Self> {
        let is_before = |t: &Token| is_word(text, *t, b"TABLE") || is_word(text, *t, b"TABLES");
        let mut at = tokens.iter().position(is_before)?;
        let mut names = Vec::new();
        for table in tables {
            // Behind that word or a comma.
            let first = at + 1;
            at = first + if table.database.is_some() { 3 } else { 1 };
            tokens.get(first..at)?;
            names.push(first..at);
        }
        let mut behind = tokens.iter().skip(at);
        let has_clause = behind.any(|t| t.kind != TokenKind::Op(Op::Semicolon));
        let is_of_one = has_clause && is_word(text, *tokens.first()?, b"ANALYZE");
        (!is_of_one).then_some(Self {
            text,
            tokens,
            names,
        })
    }

    /// The statement with the tables whose places in the list are kept.
    pub fn with_only(&self, is_kept: impl Fn(usize) -> bool) -> Vec<u8> {
        let start = self.names.first().map_or(0, |name| name.start);
        let end = self.names.last().map_or(0, |name| name.end);
        let kept = self.names.iter().enumerate().filter(|(n, _)| is_kept(*n));
        // From tokens: a comment that servers run may begin or end between two names.
        let words = |tokens: &[Token]| Vec::from_iter(tokens.iter().map(|t| &self.text[t.range()]));
        let kept = Vec::from_iter(kept.map(|(_, name)| words(&self.tokens[name.clone()]).concat()));
        let list = kept.join(&b", "[..]);
        let (before, behind) = (words(&self.tokens[..start]), words(&self.tokens[end..]));
        [before, vec![&list], behind].concat().join(&b' ')
    }
}
