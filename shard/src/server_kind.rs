//! Enforces that all shards are the same kind of server (MySQL or MariaDB) with compatible settings, because
//! a statement is interpreted before it is routed. A server of the other kind can be an external server,
//! which receives no client statements.

use crate::defaults::ServerDefaults;
use crate::name_case::NameCase;
use sql::Flavor;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::{Duration, Instant};

/// How long after its last check a shard's settings constrain the others; it may have been removed since.
const ADMISSION_TTL: Duration = Duration::from_secs(30);

/// The settings and last check time of each admitted shard, by name.
type Admitted = BTreeMap<String, (ServerDefaults, Instant)>;

/// The server kind of the cluster, fixed by the first server that responded. Shared by all shards of a
/// process.
#[derive(Debug, Clone, Default)]
pub struct ServerKind {
    is_mariadb: Arc<OnceLock<bool>>,
    admitted: Arc<Mutex<Admitted>>,
    name_case: NameCase,
}

impl ServerKind {
    /// Returns a separate value for an external server, which does not affect the shards' kind. Its tables
    /// enter the same catalog, so lower_case_table_names must still match.
    pub fn for_external_server(&self) -> Self {
        Self {
            name_case: self.name_case.clone(),
            ..Self::default()
        }
    }

    /// Returns the lower_case_table_names requirement for servers.
    pub fn name_case(&self) -> &NameCase {
        &self.name_case
    }

    /// Fails with the reason if `server` is of another kind. The first server fixes the kind.
    pub(crate) fn admit(&self, server: Flavor) -> Result<(), String> {
        self.is_mariadb.get_or_init(|| server.mariadb);
        self.differs(server).map_or(Ok(()), Err)
    }

    /// Fails with the reason if a shard with these settings cannot be used. A rejected shard does not
    /// constrain the others, so in a rolling change all are readmitted once the last one has changed.
    pub(crate) fn admit_defaults(
        &self,
        shard: &str,
        defaults: &ServerDefaults,
    ) -> Result<(), String> {
        let mut all = self.admitted();
        all.remove(shard);
        if let Some(why) = defaults.obstacle() {
            return Err(why);
        }
        let lower_case = defaults.has_lower_case_names();
        self.name_case.note(shard, lower_case);
        let differs = self.name_case.differs(lower_case);
        if let Some(why) = differs.or_else(|| difference(&all, shard, defaults)) {
            return Err(why);
        }
        all.insert(shard.to_string(), (defaults.clone(), Instant::now()));
        Ok(())
    }

    /// Describes how a server's settings differ from those of the other shards, if they do.
    pub fn differs_in(&self, shard: &str, defaults: &ServerDefaults) -> Option<String> {
        difference(&self.admitted(), shard, defaults)
    }

    fn admitted(&self) -> MutexGuard<'_, Admitted> {
        let mut all = self.admitted.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|_, (_, checked)| checked.elapsed() < ADMISSION_TTL);
        all
    }

    /// Describes the mismatch if `server` is of another kind.
    pub fn differs(&self, server: Flavor) -> Option<String> {
        let name = |mariadb: bool| if mariadb { "MariaDB" } else { "MySQL" };
        let mariadb = *self.is_mariadb.get()?;
        (mariadb != server.mariadb).then(|| {
            format!(
                "it is a {} server, but the other shards are {}: statements would behave differently across \
                 shards",
                name(server.mariadb),
                name(mariadb)
            )
        })
    }
}

fn difference(all: &Admitted, shard: &str, defaults: &ServerDefaults) -> Option<String> {
    let mut others = all.iter().filter(|(name, _)| *name != shard);
    others.find_map(|(name, (other, _))| defaults.difference(other, name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_server_decides() {
        let kind = ServerKind::default();
        let other = Flavor::from_version("8.0.36");
        kind.admit(Flavor::default()).unwrap();
        let why = kind.clone().admit(other).unwrap_err();
        assert!(why.starts_with("it is a MySQL server"), "{why}");
        kind.admit(Flavor::from_version("11.4.2-MariaDB")).unwrap();
    }
}
