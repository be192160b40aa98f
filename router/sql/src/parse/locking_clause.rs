//! Adapts locking clauses for sqlparser: LOCK IN SHARE MODE becomes FOR SHARE, and WAIT n is dropped.

use super::is_word;
use crate::lexer::Token;

/// True if LOCK IN SHARE MODE starts at token `at`.
pub(super) fn starts_share_mode(text: &[u8], tokens: &[Token], at: usize) -> bool {
    let words: [&[u8]; 4] = [b"LOCK", b"IN", b"SHARE", b"MODE"];
    (0..words.len()).all(|n| is_word(text, tokens, at + n, words[n]))
}

/// True if a locking clause's `WAIT n` starts at token `at`.
fn starts_wait(text: &[u8], tokens: &[Token], at: usize) -> bool {
    let is = |back: usize, word| is_word(text, tokens, at.wrapping_sub(back), word);
    is(0, b"WAIT")
        && tokens.get(at + 1).is_some_and(|t| t.is_literal())
        && (is(2, b"FOR") && is(1, b"UPDATE") || is(2, b"SHARE") && is(1, b"MODE"))
}

/// True for the tokens to drop: IN and MODE of LOCK IN SHARE MODE, and `WAIT n`.
pub(super) fn is_dropped(text: &[u8], tokens: &[Token], at: usize) -> bool {
    let mut starts = [1, 3].into_iter().filter_map(|n| at.checked_sub(n));
    starts.any(|start| starts_share_mode(text, tokens, start))
        || (at.saturating_sub(1)..=at).any(|start| starts_wait(text, tokens, start))
}
