//! All shards of a cluster are of one kind of server, and set up alike: what a statement means is decided
//! before its shards are. A server of the other kind can be a guest, which gets no statements of clients.

use crate::defaults::ServerDefaults;
use crate::name_case::NameCase;
use sql::Flavor;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::{Duration, Instant};

/// For so long after its last check others must be like a shard: it may have left since.
const COUNTS_FOR: Duration = Duration::from_secs(30);

/// The shards that are in use, by name, and when they were last checked.
type Admitted = BTreeMap<String, (ServerDefaults, Instant)>;

/// The kind that the first server had which answered; shared by all shards of a process.
#[derive(Debug, Clone, Default)]
pub struct ServerKind(Arc<OnceLock<bool>>, Arc<Mutex<Admitted>>, NameCase);

impl ServerKind {
    /// For a guest, which has no say in the kind of the shards. Its tables get into the same catalog, so it
    /// must keep names as they do.
    pub fn of_guest(&self) -> Self {
        Self(Arc::default(), Arc::default(), self.2.clone())
    }

    /// How servers must keep names.
    pub fn name_case(&self) -> &NameCase {
        &self.2
    }

    /// Says why a server of another kind cannot be used; the first one decides.
    pub(crate) fn admit(&self, server: Flavor) -> Result<(), String> {
        self.0.get_or_init(|| server.mariadb);
        self.differs(server).map_or(Ok(()), Err)
    }

    /// Says why a shard with these settings cannot be used. One that is refused has no say, so where all
    /// change one after the other, the last one lets the others in again.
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
        self.2.note(shard, lower_case);
        let differs = self.2.differs(lower_case);
        if let Some(why) = differs.or_else(|| difference(&all, shard, defaults)) {
            return Err(why);
        }
        all.insert(shard.to_string(), (defaults.clone(), Instant::now()));
        Ok(())
    }

    /// In what a server is not set up like the other shards, if so.
    pub fn differs_in(&self, shard: &str, defaults: &ServerDefaults) -> Option<String> {
        difference(&self.admitted(), shard, defaults)
    }

    fn admitted(&self) -> MutexGuard<'_, Admitted> {
        let mut all = self.1.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|_, (_, checked)| checked.elapsed() < COUNTS_FOR);
        all
    }

    /// Why a server is not of this kind, if it is not.
    pub fn differs(&self, server: Flavor) -> Option<String> {
        let name = |mariadb: bool| if mariadb { "MariaDB" } else { "MySQL" };
        let mariadb = *self.0.get()?;
        (mariadb != server.mariadb).then(|| {
            format!(
                "it is a {} server, and the other shards are {}: a statement would not mean the same on all",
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
        let (kind, other) = (ServerKind::default(), Flavor::from_version("8.0.36"));
        kind.admit(Flavor::default()).unwrap();
        let why = kind.clone().admit(other).unwrap_err();
        assert!(why.starts_with("it is a MySQL server"), "{why}");
        kind.admit(Flavor::from_version("11.4.2-MariaDB")).unwrap();
    }
}
