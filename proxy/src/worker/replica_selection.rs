//! Selects the replica that serves a read.

use super::Worker;
use super::replica_cache::{Candidates, ReadReplica};
use catalog::{Instance, InstanceId, ShardId};
use ha::topology::SyncPoint;
use shard::ShardPool;
use std::rc::Rc;
use std::time::{Duration, Instant};

/// How long a replica serves no reads after a connection to it has failed.
const AVOID_FOR: Duration = Duration::from_secs(1);

/// What a read requires of a replica.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ReplicaDemand {
    /// The replica must have every commit up to this time.
    pub after: Instant,
    /// The replica must have every change that preceded this catalog epoch.
    pub epoch: u64,
    /// The primary takes an equal share of the reads.
    pub includes_primary: bool,
    /// Selects one of the eligible instances.
    turn: usize,
}

impl Worker {
    /// Returns true if any shard has a replica.
    pub(crate) fn has_replicas(&self) -> bool {
        self.replicas.since.get().is_some()
    }

    /// Returns `replica_lag_max_ms`.
    pub(crate) fn replica_lag_max(&self) -> Duration {
        self.replicas.lag_max.get()
    }

    /// Returns the demand of a read that starts now, in a session that last wrote at `last_write`.
    pub(crate) fn replica_demand(
        &self,
        epoch: u64,
        last_write: Option<Instant>,
        includes_primary: bool,
    ) -> Option<ReplicaDemand> {
        let since = self.replicas.since.get()?;
        let lag_bound = Instant::now().checked_sub(self.replica_lag_max());
        let turn = self.replicas.turn.get();
        self.replicas.turn.set(turn.wrapping_add(1));
        Some(ReplicaDemand {
            after: since.max(lag_bound.max(last_write).unwrap_or(since)),
            epoch,
            includes_primary,
            turn,
        })
    }

    /// Returns the replica for a read on a shard, or `None` for the primary.
    pub(crate) fn replica(&self, shard: ShardId, demand: ReplicaDemand) -> Option<Rc<ReadReplica>> {
        let candidates = self.candidates(shard);
        let avoided = self.replicas.avoided_until.borrow();
        let eligible = candidates.replicas.iter().filter(|r| {
            let login = &r.pool.login;
            let SyncPoint { at, epoch } = r.applied;
            at > demand.after
                && epoch >= demand.epoch
                && login.accounts.as_ref().is_none_or(|a| at > a.last_added())
                && !(login.term.has_ended() || login.term.is_in_doubt() || r.pool.health.is_down())
                && avoided.get(&r.id).is_none_or(|t| *t < Instant::now())
        });
        let primary = candidates.is_primary_local;
        let primary = primary.filter(|_| demand.includes_primary);
        let has_local = primary == Some(true) || eligible.clone().any(|r| r.is_local);
        let mut nearest = eligible.filter(|r| r.is_local == has_local);
        let count = nearest.clone().count() + usize::from(primary == Some(has_local));
        // Scramble the turn, or a client that cycles over the shards would always get the same instances.
        let turn = (demand.turn as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32;
        nearest.nth((turn as usize).checked_rem(count)?).cloned()
    }

    /// Returns true if the replica of `pool` has applied every change that preceded catalog `epoch`.
    pub(crate) fn has_applied(&self, shard: ShardId, pool: &ShardPool, epoch: u64) -> bool {
        let catalog = self.catalog();
        let report = self.shared.topology.report(shard);
        let replicas = catalog.shards.get(&shard).map(|s| s.replicas());
        let mut replicas = replicas.unwrap_or_default().iter();
        let replica = replicas.find(|r| *r.name == *pool.login.shard);
        let applied = || report.as_ref()?.instances.get(&replica?.id)?.applied;
        applied().is_some_and(|point| point.epoch >= epoch)
    }

    /// Keeps reads away from a replica for a moment.
    pub(crate) fn avoid_replica(&self, replica: InstanceId) {
        let mut avoided = self.replicas.avoided_until.borrow_mut();
        let now = Instant::now();
        avoided.retain(|_, until| *until > now);
        avoided.insert(replica, now + AVOID_FOR);
    }

    fn candidates(&self, shard: ShardId) -> Rc<Candidates> {
        let shared = &self.shared;
        let cache = &self.replicas.candidates;
        let versions = (shared.topology.version(), shared.directory.version());
        if self.replicas.versions.replace(versions) != versions {
            cache.take();
        }
        if let Some(known) = cache.borrow().get(&shard) {
            return known.clone();
        }
        let found = Rc::new(self.find_candidates(shard).unwrap_or_default());
        cache.borrow_mut().insert(shard, found.clone());
        found
    }

    fn find_candidates(&self, id: ShardId) -> Option<Candidates> {
        self.shared.topology.track_positions(id);
        let catalog = self.catalog();
        let report = self.shared.topology.report(id)?;
        let shard = catalog.shards.get(&id).filter(|s| s.term == report.term)?;
        let is_primary_up = self.pool(id).ok()?.is_up() && shard.replication.change.is_none();
        let zone = &self.shared.config.zone;
        let is_local = |i: &Instance| !zone.is_empty() && i.zone == *zone;
        let may_serve = |i: &&Instance| i.is_active() && !catalog.evacuated_zones.contains(&i.zone);
        let replicas = shard.replicas().iter().filter(may_serve).filter_map(|r| {
            let applied = report.instances.get(&r.id)?.applied?;
            let pool = self.replica_pool(shard, r)?;
            // Only a health check shows that the replica's settings give the primary's results.
            (pool.is_up() && pool.health.known().is_some()).then(|| {
                Rc::new(ReadReplica {
                    id: r.id,
                    pool,
                    applied,
                    is_local: is_local(r),
                })
            })
        });
        let primary = Some(shard.primary()).filter(|p| is_primary_up && may_serve(p));
        Some(Candidates {
            replicas: replicas.collect(),
            is_primary_local: primary.map(is_local),
        })
    }
}
