//! Selects the pipeline for a read, and opens new pipelines.
//!
//! The number of pipelines is bounded by the connections that a pool allots to them. When none is left for a
//! profile, the least recently used profile is evicted, unless it is in use.

use super::Worker;
use super::pipelines::ProfilePipelines;
use super::replica_cache::ReadReplica;
use catalog::{InstanceId, ShardId};
use router::ReadDependencies;
use shard::{ConnClass, Pipeline, Profile, Settings, ShardPool};
use std::rc::Rc;
use std::time::{Duration, Instant};

/// After a statement has stalled its pipeline for this long, those queued behind it run elsewhere.
const STALL_MAX: Duration = Duration::from_secs(1);
/// Delay before retrying after a pipeline failed to get a connection. Statements use leases meanwhile.
const RETRY: Duration = Duration::from_secs(1);

/// For this long after a request, a profile is not evicted for one that cannot reuse its connection.
/// Otherwise, with more accounts than pipelines, every statement would need a new login. Such statements use
/// leases instead.
const IN_USE: Duration = Duration::from_millis(100);

/// The session profile that a read requires of its pipeline.
struct Requirements<'a> {
    class: ConnClass,
    settings: Rc<Settings>,
    database: Option<&'a Rc<str>>,
    /// A pipeline in any database is acceptable.
    any_database: bool,
}

impl Requirements<'_> {
    fn is_served_by(&self, p: &Profile) -> bool {
        let same = p.class == self.class && Rc::ptr_eq(&p.settings, &self.settings);
        same && (self.any_database || p.database.as_ref() == self.database)
    }
}

impl Worker {
    /// Returns the pipeline for a read with this session profile, opening one if needed. A new pipeline
    /// accepts requests immediately. Returns `None` if there is no room for another. It leads to
    /// `replica`, or else to the primary.
    pub(crate) fn pipeline(
        &self,
        shard: ShardId,
        replica: Option<&ReadReplica>,
        class: ConnClass,
        settings: &Rc<Settings>,
        database: Option<&Rc<str>>,
        needs: ReadDependencies,
    ) -> Option<Rc<Pipeline>> {
        if self.shared.pool.pipelines_per_profile == 0 {
            return None;
        }
        let wanted = if needs.all_settings {
            Requirements {
                class,
                settings: settings.clone(),
                database,
                any_database: false,
            }
        } else {
            Requirements {
                // CLIENT_FOUND_ROWS affects only writes.
                class: ConnClass {
                    found_rows: false,
                    ..class
                },
                settings: self.interner.borrow_mut().for_plain_reads(settings),
                database,
                any_database: !needs.database,
            }
        };
        let instance = replica.map(|r| r.id).or_else(|| self.primary_of(shard))?;
        if let Some(pipe) = self.find_pipeline(instance, &wanted) {
            return Some(pipe);
        }
        // Getting the pool may close the pipelines of an old pool, so no borrow may be held here.
        let pool = match replica {
            Some(replica) => replica.pool.clone(),
            None => self.pool(shard).ok()?,
        };
        let mut by_instance = self.pipelines.by_instance.borrow_mut();
        self.open_pipeline(by_instance.entry(instance).or_default(), &pool, &wanted)
    }

    /// Returns an existing pipeline, unless the profile should get an additional one.
    fn find_pipeline(
        &self,
        instance: InstanceId,
        wanted: &Requirements<'_>,
    ) -> Option<Rc<Pipeline>> {
        let mut by_instance = self.pipelines.by_instance.borrow_mut();
        let all = by_instance.get_mut(&instance)?;
        let entry = all.iter_mut().find(|p| wanted.is_served_by(&p.profile))?;
        self.least_busy(entry)
    }

    /// Returns the open pipeline with the fewest requests, once the profile has its full number of pipelines.
    fn least_busy(&self, pipelines: &mut ProfilePipelines) -> Option<Rc<Pipeline>> {
        pipelines.pipes.retain(|p| !p.is_closed());
        if pipelines.pipes.len() < self.shared.pool.pipelines_per_profile {
            return None;
        }
        pipelines.pipes.iter().min_by_key(|p| p.depth()).cloned()
    }

    /// Opens another pipeline, if the pool has room or another profile can be evicted.
    fn open_pipeline(
        &self,
        all: &mut Vec<ProfilePipelines>,
        pool: &Rc<ShardPool>,
        wanted: &Requirements<'_>,
    ) -> Option<Rc<Pipeline>> {
        let max = pool.limits().pipelines_max;
        let known = all.iter().position(|p| wanted.is_served_by(&p.profile));
        let open = |p: &ProfilePipelines| p.pipes.iter().filter(|p| !p.is_closed()).count();
        if all.iter().map(open).sum::<usize>() >= max {
            let existing = known.and_then(|at| all[at].pipes.first().cloned());
            // Never evict a profile to give another its second pipeline.
            return existing.or_else(|| {
                evict_lru(all, wanted.class)?;
                self.open_pipeline(all, pool, wanted)
            });
        }
        let at = match known {
            Some(at) => at,
            None => {
                let profile = Profile {
                    class: wanted.class,
                    settings: wanted.settings.clone(),
                    database: wanted.database.cloned(),
                };
                all.push(ProfilePipelines {
                    profile,
                    pipes: Vec::new(),
                    opened: None,
                });
                all.len() - 1
            }
        };
        let entry = &mut all[at];
        if entry.pipes.is_empty() && entry.opened.is_some_and(|t| t.elapsed() < RETRY) {
            // The previous pipeline got no connection or stalled, so do not retry immediately.
            return None;
        }
        entry.opened = Some(Instant::now());
        let pipe = Pipeline::open(pool.clone(), entry.profile.clone(), STALL_MAX);
        entry.pipes.push(pipe);
        entry.pipes.iter().min_by_key(|p| p.depth()).cloned()
    }
}

/// Closes the pipelines of the least recently used idle profile, if there is one.
fn evict_lru(all: &mut Vec<ProfilePipelines>, to: ConnClass) -> Option<()> {
    let quiet = all.iter().enumerate().filter(|(_, p)| p.is_quiet());
    let longest = quiet.min_by_key(|(_, p)| p.last_use());
    let is_unused = |p: &ProfilePipelines| p.last_use().is_none_or(|t| t.elapsed() > IN_USE);
    let (at, _) = longest.filter(|(_, p)| p.profile.class == to || is_unused(p))?;
    all.swap_remove(at).close();
    Some(())
}
