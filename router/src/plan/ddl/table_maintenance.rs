//! The table list of CHECKSUM TABLE and other maintenance statements. Each shard receives only the tables
//! that it has.

use crate::parse::tokens::is_word;
use sql::{ObjectName, Op, Token, TokenKind};
use std::ops::Range;

/// A maintenance statement with the positions of its tables.
#[derive(Debug)]
pub struct TableList<'t> {
    text: &'t [u8],
    tokens: &'t [Token],
    /// The token range of each table.
    names: Vec<Range<usize>>,
}

impl<'t> TableList<'t> {
    /// Locates `tables` in the statement. `None` for an ANALYZE with a clause after the list, which does not
    /// apply to all of its tables.
    pub fn of(text: &'t [u8], tokens: &'t [Token], tables: &[ObjectName]) -> Option<Self> {
        let is_before = |t: &Token| is_word(text, *t, b"TABLE") || is_word(text, *t, b"TABLES");
        let mut at = tokens.iter().position(is_before)?;
        let mut names = Vec::new();
        for table in tables {
            // The name follows TABLE or a comma.
            let first = at + 1;
            at = first + if table.database.is_some() { 3 } else { 1 };
            tokens.get(first..at)?;
            names.push(first..at);
        }
        let mut after = tokens.iter().skip(at);
        let has_clause = after.any(|t| t.kind != TokenKind::Op(Op::Semicolon));
        let is_of_one = has_clause && is_word(text, *tokens.first()?, b"ANALYZE");
        (!is_of_one).then_some(Self {
            text,
            tokens,
            names,
        })
    }

    /// Rewrites the statement to list only the tables whose list index `is_kept` accepts.
    pub fn with_only(&self, is_kept: impl Fn(usize) -> bool) -> Vec<u8> {
        let start = self.names.first().map_or(0, |name| name.start);
        let end = self.names.last().map_or(0, |name| name.end);
        let kept = self.names.iter().enumerate().filter(|(n, _)| is_kept(*n));
        // Rebuilt from tokens: an executable comment may start or end between two names.
        let words = |tokens: &[Token]| Vec::from_iter(tokens.iter().map(|t| &self.text[t.range()]));
        let kept = Vec::from_iter(kept.map(|(_, name)| words(&self.tokens[name.clone()]).concat()));
        let list = kept.join(&b", "[..]);
        let before = words(&self.tokens[..start]);
        let after = words(&self.tokens[end..]);
        [before, vec![&list], after].concat().join(&b' ')
    }
}
