//! LOCK IN SHARE MODE, which the parser knows as FOR SHARE only.

use super::is_word;
use crate::lexer::Token;

/// True for its LOCK.
pub(super) fn begins(text: &[u8], tokens: &[Token], at: usize) -> bool {
    let words: [&[u8]; 4] = [b"LOCK", b"IN", b"SHARE", b"MODE"];
    (0..words.len()).all(|n| is_word(text, tokens, at + n, words[n]))
}

/// True for its IN and MODE.
pub(super) fn fills(text: &[u8], tokens: &[Token], at: usize) -> bool {
    let mut starts = [1, 3].into_iter().filter_map(|n| at.checked_sub(n));
    starts.any(|start| begins(text, tokens, start))
}
