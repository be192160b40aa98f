//! Finds the grants on routines and columns that a server lacks. It accepts none before it has the object,
//! and forgets those on a routine when that is dropped.

use super::{AccountName, ManagementConn};
use crate::error::ShardError;
use catalog::routine::{RoutineId, RoutineKind};
use catalog::{Capability, GrantLevel, Grants, Privilege, TableName};
use std::collections::{BTreeMap, BTreeSet};

/// A server's grants on routines and columns.
#[derive(Default)]
pub struct ObjectGrants {
    /// All routines, each with the accounts that have a grant on it.
    routines: BTreeMap<RoutineId, BTreeSet<String>>,
    /// For each account, SELECT on the columns on which it has any grant.
    columns: BTreeMap<String, Grants>,
}

impl ObjectGrants {
    /// Returns true if `level` is an existing routine, or a column, on which the account has no grant.
    pub fn lacks(&self, account: AccountName, level: &GrantLevel) -> bool {
        match level {
            GrantLevel::Routine(id) => {
                let grantees = self.routines.get(id);
                grantees.is_some_and(|grantees| !grantees.contains(&account.to_string()))
            }
            GrantLevel::Column(..) => {
                let held = self.columns.get(&account.to_string());
                held.is_none_or(|held| held.at(level).is_empty())
            }
            _ => false,
        }
    }
}

impl ManagementConn {
    /// Reads the server's routines, and the grants on routines and columns.
    pub async fn object_grants(&mut self) -> Result<ObjectGrants, ShardError> {
        if !self.conn.has(Capability::Grants) {
            return Ok(ObjectGrants::default());
        }
        let routines =
            "ROUTINE_TYPE, ROUTINE_SCHEMA, ROUTINE_NAME FROM information_schema.ROUTINES";
        let routines = self.by_routine(routines).await?.into_iter();
        let mut all = BTreeMap::from_iter(routines.map(|(id, _)| (id, BTreeSet::new())));
        let grants = "Routine_type, Db, Routine_name, User FROM mysql.procs_priv";
        for (id, user) in self.by_routine(grants).await? {
            if let Some(grantees) = all.get_mut(&id) {
                grantees.insert(user);
            }
        }
        let mut columns = BTreeMap::<String, Grants>::new();
        let sql = "SELECT User, Db, Table_name, Column_name FROM mysql.columns_priv";
        for row in self.conn.rows_of(sql).await? {
            let [user, database, table, column] =
                [0, 1, 2, 3].map(|n| row.get(n).map_or("", |v| v.trim_end_matches(' ')));
            let level = GrantLevel::Column(TableName::new(database, table), column.to_string());
            let held = columns.entry(user.to_string()).or_default();
            held.set(&level, Privilege::Select.into());
        }
        Ok(ObjectGrants {
            routines: all,
            columns,
        })
    }

    /// Selects rows of a routine's type, database and name, and optionally one more column.
    async fn by_routine(&mut self, select: &str) -> Result<Vec<(RoutineId, String)>, ShardError> {
        let rows = self.conn.rows_of(&format!("SELECT {select}")).await?;
        let entries = rows.iter().map(|row| {
            let [kind, database, name, more] =
                [0, 1, 2, 3].map(|n| row.get(n).map_or("", |v| v.trim_end_matches(' ')));
            let kind = match kind {
                "FUNCTION" => RoutineKind::Function,
                _ => RoutineKind::Procedure,
            };
            (RoutineId::new(kind, database, name), more.to_string())
        });
        Ok(entries.collect())
    }
}
