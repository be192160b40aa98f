//! Lexer errors.

/// The reason a statement cannot be tokenized.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum LexError {
    /// An unterminated string or quoted identifier.
    #[error("unterminated quoted text that starts at byte {0}")]
    Quote(usize),
    /// An unterminated comment.
    #[error("unterminated comment that starts at byte {0}")]
    Comment(usize),
    /// The statement exceeds the token limit.
    #[error("statement has more than {0} tokens; send fewer rows or values at a time")]
    TooMany(usize),
    /// A version comment that only some of the servers would execute.
    #[error(
        "the shards run different server versions, and only some would execute the version comment that \
         starts at byte {0}: remove the comment, or upgrade all servers to the same version"
    )]
    VersionsDiffer(usize),
}
