//! Warnings and other conditions of the last statement.

use crate::conn::{Effect, Section, ServerConn};
use crate::error::ShardError;

/// A row of SHOW WARNINGS.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Condition {
    /// Note, Warning or Error.
    pub level: String,
    /// The error code.
    pub code: String,
    /// The message text.
    pub message: String,
}

/// A no-op that reads a table, which makes the server clear the previous statement's warnings.
const FORGET: &str = "DO (SELECT 1 FROM (SELECT 1) nothing)";

/// Returns the suffix that turns "at row 2" into "at row 2 of shard s1", if `text` ends with a row number.
pub fn shard_suffix(text: &str, shard: &str) -> Option<String> {
    text.rsplit_once(" at row ")?.1.parse::<u64>().ok()?;
    Some(format!(" of shard {shard}"))
}

impl ServerConn {
    /// Plans clearing the previous request's conditions before the next request.
    pub fn plan_no_warnings(&mut self) {
        self.plan(Section::Request, FORGET, Effect::Harmless);
    }

    /// Returns the conditions of the last statement (SHOW WARNINGS).
    pub async fn warnings(&mut self) -> Result<Vec<Condition>, ShardError> {
        let rows = self.internal_rows("SHOW WARNINGS").await?;
        let conditions = rows.into_iter().map(|r| {
            let mut r = r.into_iter();
            let mut next = || r.next().unwrap_or_default();
            Condition {
                level: next(),
                code: next(),
                message: next(),
            }
        });
        Ok(conditions.collect())
    }
}
