//! The ordinals of GROUP BY and ORDER BY. A digest hides them like other literals, but a plan depends on
//! them.

use crate::parse::tokens::is_word;
use sql::{Op, Token, TokenKind};

/// The integers that may be ordinals in a statement, each with its token index.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Ordinals(Vec<(usize, Box<[u8]>)>);

impl Ordinals {
    /// Finds the integers that begin an item of a BY list.
    pub fn of(text: &[u8], tokens: &[Token]) -> Self {
        let mut out = Vec::new();
        let mut is_in_list = false;
        let mut enclosing = Vec::new();
        let mut begins_item = false;
        for (at, token) in tokens.iter().enumerate() {
            let is_by = is_word(text, *token, b"BY");
            match token.kind {
                TokenKind::Int if begins_item => out.push((at, text[token.range()].into())),
                TokenKind::Op(Op::LParen) => enclosing.push(std::mem::take(&mut is_in_list)),
                TokenKind::Op(Op::RParen) => is_in_list = enclosing.pop().unwrap_or_default(),
                _ => is_in_list = is_by || is_in_list && !is_word(text, *token, b"LIMIT"),
            }
            begins_item = is_by || is_in_list && token.kind == TokenKind::Op(Op::Comma);
        }
        Self(out)
    }

    /// For a statement with the same digest but other ordinals, returns a suffix for its plan cache key.
    pub fn key_suffix(&self, text: &[u8], tokens: &[Token]) -> Option<Vec<u8>> {
        let digits = |at: usize| tokens.get(at).map_or(&[][..], |t| &text[t.range()]);
        let differs = self.0.iter().any(|(at, own)| digits(*at) != &**own);
        let all = self.0.iter().map(|(at, _)| [b"\0", digits(*at)].concat());
        differs.then(|| all.flatten().collect())
    }
}
