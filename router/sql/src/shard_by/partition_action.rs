//! Parser for the forms of ALTER TABLE that manage the partitions of a range or list rule.

use super::{ClauseError, IntervalOption, RuleValue};
use super::{expect_some, list_values, parts, range_bound, shard_name};
use crate::cursor::Cursor;
use crate::ddl::{eat_wait, expect_end};
use crate::lexer::Op;

/// The keys of a partition, as written.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PartitionValues {
    /// VALUES LESS THAN (bound)
    LessThan(Vec<RuleValue>),
    /// VALUES IN (keys), or DEFAULT if `None`.
    In(Option<Vec<Vec<RuleValue>>>),
}

/// PARTITION name values [ON shard]
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionDefinition {
    /// Name of the partition.
    pub name: String,
    /// The keys of the partition.
    pub values: PartitionValues,
    /// The shard that stores the partition, if one is given.
    pub shard: Option<String>,
}

/// What an ALTER TABLE does to the partitions of a rule.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PartitionAction {
    /// ADD PARTITION [IF NOT EXISTS] (definitions)
    Add {
        /// IF NOT EXISTS.
        if_not_exists: bool,
        /// The new partitions.
        partitions: Vec<PartitionDefinition>,
    },
    /// DROP PARTITION [IF EXISTS] names
    Drop {
        /// IF EXISTS.
        if_exists: bool,
        /// The partitions to drop.
        names: Vec<String>,
    },
    /// TRUNCATE PARTITION names, or ALL if `None`.
    Truncate(Option<Vec<String>>),
    /// REORGANIZE PARTITION names INTO (definitions)
    Reorganize {
        /// The partitions to replace.
        names: Vec<String>,
        /// Their replacements.
        into: Vec<PartitionDefinition>,
    },
    /// SET INTERVAL (period) ..., or SET INTERVAL () if `None`.
    SetInterval(Option<IntervalOption>),
}

impl PartitionAction {
    /// Parses a whole statement. Returns `None` unless it is an ALTER TABLE with one of these actions.
    pub fn parse(mut cursor: Cursor<'_>) -> Option<Result<Self, ClauseError>> {
        cursor.expect_word("ALTER")?;
        cursor.eat("ONLINE");
        cursor.expect_word("TABLE")?;
        cursor.eat_all(&["IF", "EXISTS"]);
        cursor.object_name()?;
        eat_wait(&mut cursor)?;
        // These actions copy no table and lock none.
        while cursor.eat_any(&["ALGORITHM", "LOCK"]) {
            cursor.eat_op(Op::Eq);
            cursor.next();
            cursor.eat_op(Op::Comma);
        }
        let action = if cursor.eat_all(&["SET", "INTERVAL"]) {
            set_interval(&mut cursor)
        } else {
            let verb = cursor.eat_one(&["ADD", "DROP", "TRUNCATE", "REORGANIZE"])?;
            cursor.eat("PARTITION").then(|| action(&mut cursor, verb))?
        };
        Some(action.and_then(|action| expect_end(cursor, action)))
    }

    /// Returns the existing partitions that the action names.
    pub fn names(&self) -> &[String] {
        match self {
            Self::Drop { names, .. } | Self::Reorganize { names, .. } => names,
            Self::Truncate(names) => names.as_deref().unwrap_or_default(),
            Self::Add { .. } | Self::SetInterval(_) => &[],
        }
    }

    /// Returns the partitions that the action defines.
    pub fn definitions(&self) -> &[PartitionDefinition] {
        match self {
            Self::Add { partitions, .. } => partitions,
            Self::Reorganize { into, .. } => into,
            _ => &[],
        }
    }

    /// Returns true if the action has syntax that a server does not know.
    pub fn is_only_for_rules(&self) -> bool {
        matches!(self, Self::SetInterval(_)) || self.definitions().iter().any(|d| d.shard.is_some())
    }
}

fn action(cursor: &mut Cursor<'_>, verb: &str) -> Result<PartitionAction, ClauseError> {
    Ok(match verb {
        "ADD" => PartitionAction::Add {
            if_not_exists: cursor.eat_all(&["IF", "NOT", "EXISTS"]),
            partitions: parts(cursor, definition)?,
        },
        "DROP" => PartitionAction::Drop {
            if_exists: cursor.eat_all(&["IF", "EXISTS"]),
            names: names(cursor)?,
        },
        "TRUNCATE" if cursor.eat("ALL") => PartitionAction::Truncate(None),
        "TRUNCATE" => PartitionAction::Truncate(Some(names(cursor)?)),
        _ => {
            let names = names(cursor)?;
            let matched = cursor.eat("INTO");
            super::require(matched, cursor, "INTO and the new partitions")?;
            let into = parts(cursor, definition)?;
            PartitionAction::Reorganize { names, into }
        }
    })
}

fn set_interval(cursor: &mut Cursor<'_>) -> Result<PartitionAction, ClauseError> {
    if cursor.eat_empty_parentheses() {
        return Ok(PartitionAction::SetInterval(None));
    }
    Ok(PartitionAction::SetInterval(Some(IntervalOption::parse(
        cursor,
    )?)))
}

fn names(c: &mut Cursor<'_>) -> Result<Vec<String>, ClauseError> {
    expect_some(c.list(Cursor::spelling), c, "the name of a partition")
}

fn definition(cursor: &mut Cursor<'_>, name: String) -> Result<PartitionDefinition, ClauseError> {
    let values = if cursor.is_word_at(1, "LESS") {
        PartitionValues::LessThan(range_bound(cursor)?)
    } else {
        PartitionValues::In(list_values(cursor)?)
    };
    // Statements are often derived from a server's SHOW CREATE TABLE, which prints the engine.
    if cursor.eat("ENGINE") {
        cursor.eat_op(Op::Eq);
        cursor.next();
    }
    let shard = cursor.eat("ON").then(|| shard_name(cursor)).transpose()?;
    Ok(PartitionDefinition {
        name,
        values,
        shard,
    })
}
