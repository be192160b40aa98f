//! Compares the servers' lower_case_table_names with the catalog's.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// How long a value observed by a health check stays valid.
const OBSERVATION_TTL: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
struct Known {
    /// The catalog's setting.
    lower_case: bool,
    /// The setting observed on each shard, and when.
    seen: BTreeMap<String, (bool, Instant)>,
    /// Why the catalog cannot adopt the servers' setting.
    obstacle: Option<String>,
}

/// The required and observed values of lower_case_table_names. Shared by all shards and external servers of a
/// process.
#[derive(Debug, Clone, Default)]
pub struct NameCase(Arc<Mutex<Known>>);

impl NameCase {
    fn known(&self) -> MutexGuard<'_, Known> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records the catalog's setting. Statements are parsed with it, so only matching servers are used.
    pub fn follow(&self, lower_case: bool) {
        let mut known = self.known();
        if known.lower_case != lower_case {
            *known = Known {
                lower_case,
                ..Known::default()
            };
        }
    }

    /// Records the setting observed on a shard.
    pub fn note(&self, shard: &str, lower_case: bool) {
        let seen = &mut self.known().seen;
        seen.retain(|_, (_, at)| at.elapsed() < OBSERVATION_TTL);
        seen.insert(shard.to_string(), (lower_case, Instant::now()));
    }

    /// Returns true if `shards` is not empty and all were recently observed with the opposite of
    /// `lower_case`. The observations are then consumed.
    pub fn take_unanimous<'a>(
        &self,
        shards: impl Iterator<Item = &'a str>,
        lower_case: bool,
    ) -> bool {
        let seen = &mut self.known().seen;
        let mut shards = shards.peekable();
        let differs =
            |(has, at): &(bool, Instant)| *has != lower_case && at.elapsed() < OBSERVATION_TTL;
        let all = shards.peek().is_some() && shards.all(|s| seen.get(s).is_some_and(differs));
        if all {
            seen.clear();
        }
        all
    }

    /// Records and logs why the catalog cannot adopt the servers' setting.
    pub fn refuse(&self, obstacle: String) {
        let known = &mut self.known().obstacle;
        if known.as_ref() != Some(&obstacle) {
            tracing::error!(
                obstacle,
                "the catalog cannot adopt the shards' lower_case_table_names"
            );
            *known = Some(obstacle);
        }
    }

    /// Returns the reason if a server with this setting cannot be used.
    pub fn differs(&self, lower_case: bool) -> Option<String> {
        let known = self.known();
        (lower_case != known.lower_case).then(|| {
            format!(
                "its lower_case_table_names is {}, but the cluster's is {}: {}",
                u8::from(lower_case),
                u8::from(known.lower_case),
                (known.obstacle.as_deref()).unwrap_or("all shards must have the same value")
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_all_shards_together_change_the_setting() {
        let case = NameCase::default();
        let all_differ = || case.take_unanimous(["s1", "s2"].into_iter(), false);
        case.note("s1", true);
        assert!(!all_differ());
        case.note("s2", false);
        assert!(!all_differ() && !case.take_unanimous([].into_iter(), false));
        case.note("s2", true);
        assert!(all_differ() && !all_differ());
        assert!(case.differs(true).is_some() && case.differs(false).is_none());
        case.follow(true);
        assert!(case.differs(true).is_none() && case.differs(false).is_some());
    }
}
