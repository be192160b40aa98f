//! Finds the grants on routines that a server lacks. A server forgets them when the routine is dropped, and
//! accepts none before it has the routine.

use super::{AccountName, ManagementConn};
use crate::error::ShardError;
use catalog::Capability;
use catalog::routine::{RoutineId, RoutineKind};
use std::collections::{BTreeMap, BTreeSet};

/// The routines of a server, each with the accounts that have a grant on it.
#[derive(Default)]
pub struct RoutineGrants(BTreeMap<RoutineId, BTreeSet<String>>);

impl RoutineGrants {
    /// Returns true if the routine exists and the account has no grant on it.
    pub fn lacks(&self, account: AccountName, routine: &RoutineId) -> bool {
        let grantees = self.0.get(routine);
        grantees.is_some_and(|grantees| !grantees.contains(&account.to_string()))
    }
}

impl ManagementConn {
    /// Reads the server's routines and the grants on them.
    pub async fn routine_grants(&mut self) -> Result<RoutineGrants, ShardError> {
        if !self.conn.has(Capability::Grants) {
            return Ok(RoutineGrants::default());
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
        Ok(RoutineGrants(all))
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
