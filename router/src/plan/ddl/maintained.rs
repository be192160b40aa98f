//! The list of tables in CHECKSUM TABLE and the like, of which each shard gets those that it has.

use crate::traits::is_word;
use sql::{ObjectName, Op, Token, TokenKind};
use std::ops::Range;

/// A statement with the places of its tables.
#[derive(Debug)]
pub struct TableList<'t> {
    text: &'t [u8],
    names: Vec<Range<usize>>,
}

impl<'t> TableList<'t> {
    /// `None` for an ANALYZE with a clause behind the list, which is not about all of its tables.
    pub fn of(text: &'t [u8], tokens: &[Token], tables: &[ObjectName]) -> Option<Self> {
        let is_before = |t: &Token| is_word(text, *t, b"TABLE") || is_word(text, *t, b"TABLES");
        let mut at = tokens.iter().position(is_before)?;
        let mut names = Vec::new();
        for table in tables {
            // Behind that word or a comma.
            let first = at + 1;
            at = first + if table.database.is_some() { 3 } else { 1 };
            names.push(tokens.get(first)?.range().start..tokens.get(at - 1)?.range().end);
        }
        let mut behind = tokens.iter().skip(at);
        let has_clause = behind.any(|t| t.kind != TokenKind::Op(Op::Semicolon));
        let is_of_one = has_clause && is_word(text, *tokens.first()?, b"ANALYZE");
        (!is_of_one).then_some(Self { text, names })
    }

    /// The statement with the tables whose places in the list are kept.
    pub fn with_only(&self, is_kept: impl Fn(usize) -> bool) -> Vec<u8> {
        let start = self.names.first().map_or(0, |name| name.start);
        let end = self.names.last().map_or(0, |name| name.end);
        let kept = self.names.iter().enumerate().filter(|(n, _)| is_kept(*n));
        let kept = Vec::from_iter(kept.map(|(_, name)| &self.text[name.clone()]));
        let list = kept.join(&b", "[..]);
        [&self.text[..start], b" ", &list, b" ", &self.text[end..]].concat()
    }
}
