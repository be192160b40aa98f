//! lower_case_table_names of the servers, against that of the catalog.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// For so long after a check a server is taken to have what it had.
const SEEN_FOR: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
struct Known {
    /// That of the catalog.
    lower_case: bool,
    /// What servers had, by their shards, and when.
    seen: BTreeMap<String, (bool, Instant)>,
    /// Why the catalog cannot follow the servers.
    obstacle: Option<String>,
}

/// Whether servers must keep names in lower case, and which do; shared by all shards and guests of a process.
#[derive(Debug, Clone, Default)]
pub struct NameCase(Arc<Mutex<Known>>);

impl NameCase {
    fn known(&self) -> MutexGuard<'_, Known> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Statements are read by this from now on, so servers are used that have it.
    pub fn follow(&self, lower_case: bool) {
        let mut known = self.known();
        if known.lower_case != lower_case {
            *known = Known {
                lower_case,
                ..Known::default()
            };
        }
    }

    /// Notes what the server of a shard has.
    pub fn note(&self, shard: &str, lower_case: bool) {
        let seen = &mut self.known().seen;
        seen.retain(|_, (_, at)| at.elapsed() < SEEN_FOR);
        seen.insert(shard.to_string(), (lower_case, Instant::now()));
    }

    /// True if all these shards, at least one, were just seen with the other setting than `lower_case`. What
    /// was seen counts once.
    pub fn take_unanimous<'a>(
        &self,
        shards: impl Iterator<Item = &'a str>,
        lower_case: bool,
    ) -> bool {
        let (seen, mut shards) = (&mut self.known().seen, shards.peekable());
        let differs = |(has, at): &(bool, Instant)| *has != lower_case && at.elapsed() < SEEN_FOR;
        let all = shards.peek().is_some() && shards.all(|s| seen.get(s).is_some_and(differs));
        if all {
            seen.clear();
        }
        all
    }

    /// Notes why the catalog does not follow the servers.
    pub fn refuse(&self, obstacle: String) {
        let known = &mut self.known().obstacle;
        if known.as_ref() != Some(&obstacle) {
            tracing::error!(
                obstacle,
                "the catalog cannot take lower_case_table_names of the shards"
            );
            *known = Some(obstacle);
        }
    }

    /// Why a server with this setting cannot be used, if it cannot.
    pub fn differs(&self, lower_case: bool) -> Option<String> {
        let known = self.known();
        (lower_case != known.lower_case).then(|| {
            format!(
                "its lower_case_table_names is {}, and that of the cluster is {}: {}",
                u8::from(lower_case),
                u8::from(known.lower_case),
                (known.obstacle.as_deref()).unwrap_or("all shards must have the same")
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
