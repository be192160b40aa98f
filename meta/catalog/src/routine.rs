//! The stored procedures and functions that the proxy must know in order to route their calls
//! (docs/decisions/stored-objects.md).
//!
//! The catalog has the routines that may use a table outside their database's default shard, those that call
//! them, and those that they call. Each of them exists on every shard.

use crate::{Catalog, TableName};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Routines by id.
pub type Routines = BTreeMap<RoutineId, Arc<StoredRoutine>>;

/// The namespace of a routine.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum RoutineKind {
    /// A stored procedure.
    Procedure,
    /// A stored function.
    Function,
}

impl RoutineKind {
    /// Returns `PROCEDURE` or `FUNCTION`.
    pub fn keyword(self) -> &'static str {
        match self {
            RoutineKind::Procedure => "PROCEDURE",
            RoutineKind::Function => "FUNCTION",
        }
    }
}

/// The identity of a routine.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct RoutineId {
    /// The database, and the routine's name in lower case.
    pub name: TableName,
    /// Procedure or function.
    pub kind: RoutineKind,
}

impl RoutineId {
    /// Builds an id. Routine names are case-insensitive on every server.
    pub fn new(kind: RoutineKind, database: &str, name: &str) -> Self {
        let name = TableName::new(database, name.to_lowercase());
        Self { name, kind }
    }

    /// Returns the name under which the epoch barrier sees the statements that call the routine.
    pub fn barrier_name(&self) -> TableName {
        TableName::new(&self.name.database, format!("{}()", self.name.table))
    }
}

/// Formats the id as in `procedure shop.pay`.
impl std::fmt::Display for RoutineId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} {}", self.kind.keyword().to_lowercase(), self.name)
    }
}

/// A routine in the catalog.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredRoutine {
    /// Kind and name.
    pub id: RoutineId,
    /// `None` while the shards may have different definitions. The routine cannot be called then.
    pub definition: Option<RoutineDefinition>,
}

/// The definition of a routine, as SHOW CREATE reports it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RoutineDefinition {
    /// The CREATE statement.
    pub create: String,
    /// The `sql_mode` under which servers parse the statement.
    pub sql_mode: String,
    /// The collation of the body's string literals.
    pub collation: String,
    /// The default collation of string parameters; empty if it may differ between shards.
    pub database_collation: String,
    /// The definer as `user@host`.
    pub definer: String,
    /// The privileges of the definer.
    pub privileges: DefinerPrivileges,
}

/// What the definer of a routine may access.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum DefinerPrivileges {
    /// The rows that this cluster user may access.
    OfUser(String),
    /// The rows of all databases in the catalog.
    AllDatabases,
    /// Anything: on some shard the definer is an account that the cluster does not manage.
    #[default]
    Unknown,
}

impl Catalog {
    /// Adds or replaces routines.
    pub fn put_routines(&mut self, routines: impl IntoIterator<Item = StoredRoutine>) {
        let entries = routines.into_iter().map(|r| (r.id.clone(), Arc::new(r)));
        Arc::make_mut(&mut self.routines).extend(entries);
    }

    /// Removes the routines that `is_dropped` selects.
    pub(crate) fn drop_routines(&mut self, is_dropped: impl Fn(&RoutineId) -> bool) {
        if self.routines.keys().any(&is_dropped) {
            Arc::make_mut(&mut self.routines).retain(|id, _| !is_dropped(id));
        }
    }
}
