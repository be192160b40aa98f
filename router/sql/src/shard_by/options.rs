//! The options that may follow a sharding rule's method, in any order.

use super::{ClauseError, expect_some};
use crate::cursor::Cursor;

/// The options of a sharding rule.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RuleOptions {
    /// TRUST UNIQUE (columns): the application guarantees that the values are unique across shards.
    pub trusted_unique: Vec<Vec<String>>,
}

impl RuleOptions {
    pub(super) fn parse(c: &mut Cursor<'_>) -> Result<Self, ClauseError> {
        let mut options = Self::default();
        loop {
            if c.eat_all(&["TRUST", "UNIQUE"]) {
                let list = c.name_list();
                let columns = expect_some(c, list, "the columns to trust: TRUST UNIQUE (id)")?;
                options.trusted_unique.push(columns);
                continue;
            }
            return Ok(options);
        }
    }
}
