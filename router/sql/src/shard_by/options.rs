//! The options that may follow a sharding rule's method, in any order.

use super::{ClauseError, IntervalOption, expect_some};
use crate::cursor::Cursor;

/// What a rule declares for a foreign key that would cross shards.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ForeignKeyMode {
    /// COLOCATED
    Colocated,
    /// NOT ENFORCED
    NotEnforced,
    /// NOT ENFORCED WITHOUT CASCADE; only for one key.
    NotEnforcedWithoutCascade,
    /// COLOCATED OR NOT ENFORCED; only for a database.
    ColocatedOrNotEnforced,
}

impl ForeignKeyMode {
    /// Returns the keywords, separated by spaces.
    pub fn keywords(self) -> &'static str {
        match self {
            Self::Colocated => "COLOCATED",
            Self::NotEnforced => "NOT ENFORCED",
            Self::NotEnforcedWithoutCascade => "NOT ENFORCED WITHOUT CASCADE",
            Self::ColocatedOrNotEnforced => "COLOCATED OR NOT ENFORCED",
        }
    }

    /// Consumes `longer`, COLOCATED or NOT ENFORCED.
    pub(super) fn parse(c: &mut Cursor<'_>, longer: Self) -> Option<Self> {
        let mut modes = [longer, Self::Colocated, Self::NotEnforced].into_iter();
        modes.find(|mode| c.eat_all(&Vec::from_iter(mode.keywords().split(' '))))
    }
}

/// FOREIGN KEY (columns) COLOCATED | NOT ENFORCED [WITHOUT CASCADE]
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ForeignKeyOption {
    /// The referencing columns.
    pub columns: Vec<String>,
    /// What becomes of the key.
    pub mode: ForeignKeyMode,
}

impl ForeignKeyOption {
    /// Consumes the option if it is next.
    pub(super) fn parse(cursor: &mut Cursor<'_>) -> Result<Option<Self>, ClauseError> {
        if !cursor.eat_all(&["FOREIGN", "KEY"]) {
            return Ok(None);
        }
        let columns = expect_some(
            cursor.name_list(),
            cursor,
            "the referencing columns: FOREIGN KEY (order_id)",
        )?;
        let mode = ForeignKeyMode::parse(cursor, ForeignKeyMode::NotEnforcedWithoutCascade);
        let mode = expect_some(mode, cursor, "COLOCATED, or NOT ENFORCED [WITHOUT CASCADE]")?;
        Ok(Some(Self { columns, mode }))
    }
}

/// The options of a sharding rule.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RuleOptions {
    /// TRUST UNIQUE (columns): the application guarantees that the values are unique across shards.
    pub trusted_unique: Vec<Vec<String>>,
    /// AUTO_INCREMENT PER PROXY: generated ids need not be ordered across proxies.
    pub per_proxy_ids: bool,
    /// Declarations for foreign keys that would cross shards.
    pub foreign_keys: Vec<ForeignKeyOption>,
    /// INTERVAL: partitions are created, and may expire, automatically.
    pub interval: Option<IntervalOption>,
}

impl RuleOptions {
    pub(super) fn parse(cursor: &mut Cursor<'_>) -> Result<Self, ClauseError> {
        let mut options = Self::default();
        loop {
            if cursor.eat_all(&["AUTO_INCREMENT", "PER", "PROXY"]) {
                options.per_proxy_ids = true;
                continue;
            }
            if cursor.eat("INTERVAL") {
                options.interval = Some(IntervalOption::parse(cursor)?);
                continue;
            }
            if cursor.eat_all(&["TRUST", "UNIQUE"]) {
                let columns = expect_some(
                    cursor.name_list(),
                    cursor,
                    "the columns to trust: TRUST UNIQUE (id)",
                )?;
                options.trusted_unique.push(columns);
                continue;
            }
            if let Some(key) = ForeignKeyOption::parse(cursor)? {
                options.foreign_keys.push(key);
                continue;
            }
            return Ok(options);
        }
    }
}
