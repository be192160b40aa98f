//! LOCK IN SHARE MODE, which the parser knows as FOR SHARE only, and WAIT n behind a locking clause.

use super::is_word;
use crate::lexer::Token;

/// True for its LOCK.
pub(super) fn begins(text: &[u8], tokens: &[Token], at: usize) -> bool {
    let words: [&[u8]; 4] = [b"LOCK", b"IN", b"SHARE", b"MODE"];
    (0..words.len()).all(|n| is_word(text, tokens, at + n, words[n]))
}

/// True for the WAIT of `WAIT n`.
fn waits(text: &[u8], tokens: &[Token], at: usize) -> bool {
    let is = |back: usize, word| is_word(text, tokens, at.wrapping_sub(back), word);
    is(0, b"WAIT")
        && tokens.get(at + 1).is_some_and(|t| t.is_literal())
        && (is(2, b"FOR") && is(1, b"UPDATE") || is(2, b"SHARE") && is(1, b"MODE"))
}

/// True for its IN and MODE, and for `WAIT n`.
pub(super) fn fills(text: &[u8], tokens: &[Token], at: usize) -> bool {
    let mut starts = [1, 3].into_iter().filter_map(|n| at.checked_sub(n));
    starts.any(|start| begins(text, tokens, start))
        || (at.saturating_sub(1)..=at).any(|start| waits(text, tokens, start))
}
