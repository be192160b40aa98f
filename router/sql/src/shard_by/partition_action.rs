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
    pub fn parse(mut c: Cursor<'_>) -> Option<Result<Self, ClauseError>> {
        c.expect_word("ALTER")?;
        c.eat("ONLINE");
        c.expect_word("TABLE")?;
        c.eat_all(&["IF", "EXISTS"]);
        c.object_name()?;
        eat_wait(&mut c)?;
        // These actions copy no table and lock none.
        while c.eat_any(&["ALGORITHM", "LOCK"]) {
            c.eat_op(Op::Eq);
            c.next();
            c.eat_op(Op::Comma);
        }
        let action = if c.eat_all(&["SET", "INTERVAL"]) {
            set_interval(&mut c)
        } else {
            let verb = c.eat_one(&["ADD", "DROP", "TRUNCATE", "REORGANIZE"])?;
            c.eat("PARTITION").then(|| action(&mut c, verb))?
        };
        Some(action.and_then(|action| expect_end(c, action)))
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

fn action(c: &mut Cursor<'_>, verb: &str) -> Result<PartitionAction, ClauseError> {
    Ok(match verb {
        "ADD" => PartitionAction::Add {
            if_not_exists: c.eat_all(&["IF", "NOT", "EXISTS"]),
            partitions: parts(c, definition)?,
        },
        "DROP" => PartitionAction::Drop {
            if_exists: c.eat_all(&["IF", "EXISTS"]),
            names: names(c)?,
        },
        "TRUNCATE" if c.eat("ALL") => PartitionAction::Truncate(None),
        "TRUNCATE" => PartitionAction::Truncate(Some(names(c)?)),
        _ => {
            let names = names(c)?;
            let matched = c.eat("INTO");
            super::require(matched, c, "INTO and the new partitions")?;
            let into = parts(c, definition)?;
            PartitionAction::Reorganize { names, into }
        }
    })
}

fn set_interval(c: &mut Cursor<'_>) -> Result<PartitionAction, ClauseError> {
    if c.eat_empty_parentheses() {
        return Ok(PartitionAction::SetInterval(None));
    }
    Ok(PartitionAction::SetInterval(Some(IntervalOption::parse(
        c,
    )?)))
}

fn names(c: &mut Cursor<'_>) -> Result<Vec<String>, ClauseError> {
    expect_some(c.list(Cursor::spelling), c, "the name of a partition")
}

fn definition(c: &mut Cursor<'_>, name: String) -> Result<PartitionDefinition, ClauseError> {
    let values = if c.is_word_at(1, "LESS") {
        PartitionValues::LessThan(range_bound(c)?)
    } else {
        PartitionValues::In(list_values(c)?)
    };
    // Statements are often derived from a server's SHOW CREATE TABLE, which prints the engine.
    if c.eat("ENGINE") {
        c.eat_op(Op::Eq);
        c.next();
    }
    let shard = c.eat("ON").then(|| shard_name(c)).transpose()?;
    Ok(PartitionDefinition {
        name,
        values,
        shard,
    })
}
