//! The reasons why a routine cannot run on one shard.

use crate::Refusal;
use catalog::TableName;
use catalog::routine::RoutineId;
use errors::DdlError;
use std::fmt;

/// Why a routine cannot run on one shard. Displays as the rest of a sentence that begins with the routine.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RoutineObstacle {
    /// The shards may have different definitions of this routine.
    Changing(RoutineId),
    /// The body has a construct that the proxy cannot check, for this reason.
    Unsupported(String),
    /// A statement on this sharded table is not restricted to the key in a parameter.
    NoKey(TableName),
    /// This table is accessed by another key than the other tables, or is placed differently.
    SecondKey(TableName),
    /// The key parameter with this name may be changed or hidden by the body.
    ChangedParameter(String),
    /// The type of a parameter compares differently from the column of this table.
    ParameterType(String, TableName),
    /// The routine inserts into this table, whose ids or unique keys the proxy maintains.
    Inserts(TableName),
    /// The routine assigns a column of this table that only the proxy may change.
    Assigns(String, TableName),
    /// The routine modifies this reference table or view.
    ModifiesCopy(TableName),
    /// This unsharded table is not on the shard on which the routine runs.
    OtherShard(TableName),
    /// The routine uses sharded tables and this feature, which works on the default shard only.
    NeedsDefaultShard(&'static str),
    /// The routine has dynamic SQL, which could reach this object.
    DynamicSql(String),
    /// A routine that this one calls has an obstacle.
    Callee(RoutineId, Box<RoutineObstacle>),
}

impl RoutineObstacle {
    /// The error for a statement that creates or calls `routine`.
    pub fn refusal(&self, routine: &RoutineId) -> Refusal {
        match self {
            Self::Changing(id) => DdlError::RoutineChanging {
                routine: id.to_string(),
            },
            why => DdlError::UnroutableRoutine {
                routine: routine.to_string(),
                why: why.to_string(),
            },
        }
        .into()
    }
}

const FROM_CLIENT: &str = "run that statement from the client";

impl fmt::Display for RoutineObstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&match self {
            Self::Changing(id) => format!("depends on the {id}, which is being changed"),
            Self::Unsupported(why) => format!("cannot be checked: {why}"),
            Self::NoKey(table) => format!(
                "uses {table} without equating its sharding key to a parameter; add that condition, or \
                 {FROM_CLIENT}"
            ),
            Self::SecondKey(table) => format!(
                "uses {table} with a second sharding key or table group, which can be on another shard; \
                 split the routine, and call the parts in one transaction"
            ),
            Self::ChangedParameter(name) => format!(
                "may assign or redeclare the parameter {name}, which gives the sharding key; make it an IN \
                 parameter and leave it unchanged"
            ),
            Self::ParameterType(name, table) => format!(
                "compares the sharding key of {table} with the parameter {name} of another type; declare \
                 the parameter with the column's type, character set and collation"
            ),
            Self::Inserts(table) => format!(
                "inserts into {table}, whose AUTO_INCREMENT values or global unique keys only the proxy \
                 can maintain; {FROM_CLIENT}"
            ),
            Self::Assigns(column, table) => format!(
                "assigns {table}.{column}, which is part of the sharding key or of a global unique key; \
                 {FROM_CLIENT}"
            ),
            Self::ModifiesCopy(table) => {
                format!("modifies {table}, a reference table or a cross-shard view; {FROM_CLIENT}")
            }
            Self::OtherShard(table) => format!(
                "uses {table}, which is not stored on the shard that runs the routine; make it a reference \
                 table, or {FROM_CLIENT}"
            ),
            Self::NeedsDefaultShard(what) => {
                format!("uses both sharded tables and {what}; split the routine")
            }
            Self::DynamicSql(object) => format!(
                "has PREPARE or EXECUTE, which could reach {object}; give it SQL SECURITY DEFINER and a \
                 DEFINER with privileges only on databases that are entirely on its shard"
            ),
            Self::Callee(id, why) => format!("calls the {id}, which {why}"),
        })
    }
}
