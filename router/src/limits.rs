//! Limits on the size of a statement, which are checked before it is planned.

use crate::statement_flags::is_word;
use errors::SqlError;
use sql::insert::InsertSource;
use sql::{LexMode, Lexed, Statement, Token};

/// Maximum number of tokens, apart from the rows of a bulk INSERT, which need much less memory.
const TOKENS_MAX: usize = 1_000_000;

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
