//! RETURNING for a staged DELETE. After the changes are applied to the shards, the staging table holds only
//! the deleted rows, and the statement runs on it again to return them to the client.

use crate::parse::statement_flags::StatementFlags;
use crate::parse::tokens::{has_word, is_word};
use sql::parse::top_level;
use sql::splice::Splices;
use sql::{Op, Token, TokenKind, TokenRange};

/// True if a second run returns the same values as the first, possibly with its WHERE removed.
pub(super) fn can_return(text: &[u8], tokens: &[Token]) -> bool {
    let condition = condition(text, tokens).unwrap_or(TokenRange::new(0, 0));
    let start = condition.start as usize;
    let end = condition.end as usize;
    is_repeatable(text, &tokens[..start]) && is_repeatable(text, &tokens[end..])
}

/// The text for the second run, with the same parameters; `None` if the original WHERE matches every row
/// again.
pub fn without_condition(text: &[u8], tokens: &[Token]) -> Option<Vec<u8>> {
    let condition = condition(text, tokens)?;
    let inside = tokens.get(condition.start as usize..condition.end as usize)?;
    if is_repeatable(text, inside) {
        return None;
    }
    let params = inside.iter().filter(|t| t.kind == TokenKind::Param).count();
    let mut splices = Splices::default();
    splices.replace(
        condition.bytes(tokens),
        format!(" 1{} ", " OR ?".repeat(params)),
    );
    Some(splices.apply_with_version_comments(text, tokens))
}

/// False if the tokens have a subquery, which may read changed rows, or a function such as `RAND()`.
fn is_repeatable(text: &[u8], tokens: &[Token]) -> bool {
    !StatementFlags::of(text, tokens).non_deterministic && !has_word(text, tokens, b"SELECT")
}

fn condition(text: &[u8], tokens: &[Token]) -> Option<TokenRange> {
    let is = |at: usize, word: &[u8]| {
        is_word(text, tokens[at], word) && tokens[at - 1].kind != TokenKind::Op(Op::Dot)
    };
    let mut clauses = top_level(tokens).skip(1);
    let start = clauses.find(|at| is(*at, b"WHERE"))? + 1;
    let end = clauses.find(|at| is(*at, b"ORDER") || is(*at, b"LIMIT") || is(*at, b"RETURNING"))?;
    Some(TokenRange::new(start as u32, end as u32))
}
