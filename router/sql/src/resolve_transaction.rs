//! Parser for RESOLVE TRANSACTION, by which an operator decides an outcome that no server can determine.

use crate::cursor::Cursor;
use crate::shard_by::{ClauseError, expect_some, require};

/// `RESOLVE TRANSACTION 'name' UNDO | KEEP`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Resolve {
    /// The transaction name, as listed by SHOW GLOBAL TRANSACTIONS.
    pub transaction: String,
    /// True for KEEP, which retains the changes present on the shards; false for UNDO, which reverts them.
    pub keep: bool,
}

/// Parses RESOLVE TRANSACTION; returns `None` for other statements.
pub fn parse(mut cursor: Cursor<'_>) -> Option<Result<Resolve, ClauseError>> {
    cursor.eat_all(&["RESOLVE", "TRANSACTION"]).then(|| {
        let transaction = expect_some(
            cursor.string(),
            &cursor,
            "the name of the transaction, in quotes",
        )?;
        let word = expect_some(cursor.eat_one(&["UNDO", "KEEP"]), &cursor, "UNDO or KEEP")?;
        require(cursor.at_end(), &cursor, "nothing may follow UNDO or KEEP")?;
        let keep = word == "KEEP";
        Ok(Resolve { transaction, keep })
    })
}
