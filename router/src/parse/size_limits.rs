//! Limits on the size of a statement, which are checked before it is planned.

use crate::parse::tokens::is_word;
use errors::SqlError;
use sql::cursor::Cursor;
use sql::insert::InsertSource;
use sql::{LexMode, Lexed, Op, Statement, Token, TokenKind};

/// Maximum number of tokens, apart from the rows of a bulk INSERT, which need much less memory.
const TOKENS_MAX: usize = 1_000_000;

/// Maximum length of a pattern for names. Servers match these by recursion, without checking their stack.
const PATTERN_BYTES_MAX: usize = 1024;
/// Maximum number of `%` in it. Matching takes time exponential in that, and KILL does not end it.
const PATTERN_WILDCARDS_MAX: usize = 5;

/// Classifies a statement, unless it is too large.
pub(crate) fn classify(text: &[u8], lexed: &Lexed, mode: LexMode) -> Result<Statement, SqlError> {
    let tokens = &lexed.tokens;
    if tokens.len() <= TOKENS_MAX {
        return Ok(sql::classify(text, lexed, mode));
    }
    let inserts = |t: &Token| is_word(text, *t, b"INSERT") || is_word(text, *t, b"REPLACE");
    let starts_query = |t: &Token| is_word(text, *t, b"SELECT") || is_word(text, *t, b"TABLE");
    if tokens.first().is_some_and(inserts) && !tokens.iter().any(starts_query) {
        let statement = sql::classify(text, lexed, mode);
        if tokens.len() - row_tokens(&statement) <= TOKENS_MAX {
            return Ok(statement);
        }
    }
    Err(SqlError::TooManyTokens { max: TOKENS_MAX })
}

/// Returns the number of tokens in the rows of INSERT ... VALUES.
fn row_tokens(statement: &Statement) -> usize {
    if let Statement::Insert(Some(insert)) = statement
        && let InsertSource::Values(rows) = &insert.source
        && let Some(first) = rows.first()
    {
        return (insert.tail - first.tokens.start) as usize;
    }
    0
}

/// Refuses a pattern for names that could crash or occupy a server.
pub fn check_pattern(pattern: &[u8]) -> Result<(), SqlError> {
    let wildcards = pattern.iter().filter(|byte| **byte == b'%').count();
    if pattern.len() > PATTERN_BYTES_MAX || wildcards > PATTERN_WILDCARDS_MAX {
        return Err(SqlError::PatternTooLong {
            max: PATTERN_BYTES_MAX,
            wildcards: PATTERN_WILDCARDS_MAX,
        });
    }
    Ok(())
}

/// Checks the patterns of SHOW and DESCRIBE, also in stored programs and after SET STATEMENT.
pub(crate) fn check_patterns(
    mut cursor: Cursor<'_>,
    statement: &Statement,
) -> Result<(), SqlError> {
    if matches!(
        statement,
        Statement::Query | Statement::Insert(_) | Statement::Update | Statement::Delete
    ) {
        return Ok(());
    }
    let mut is_in_show = false;
    while cursor.peek().is_some() {
        is_in_show = cursor.is_word("SHOW") || is_in_show && !cursor.is_op(Op::Semicolon);
        let pattern = if is_in_show && cursor.is_word("LIKE") {
            cursor.peek_at(1)
        } else {
            describe_pattern(cursor)
        };
        if let Some(pattern) = pattern {
            check_pattern(cursor.bytes(pattern))?;
        }
        cursor.index += 1;
    }
    Ok(())
}

/// Returns the last token of `DESCRIBE table pattern`, if that starts at the cursor.
fn describe_pattern(mut cursor: Cursor<'_>) -> Option<Token> {
    cursor.eat_one(&["DESCRIBE", "DESC", "EXPLAIN"])?;
    if cursor.is_word("SELECT") || cursor.is_word("SEPARATOR") {
        return None;
    }
    cursor.eat_op(Op::Dot);
    // The name is not decoded: it may be in another character set.
    cursor
        .next()
        .filter(|t| matches!(t.kind, TokenKind::Word | TokenKind::QuotedName))?;
    if cursor.eat_op(Op::Dot) {
        cursor.next();
    }
    cursor.peek()
}
