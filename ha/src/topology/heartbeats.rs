//! The state of this proxy's heartbeats, for its monitors and for the other proxies.

use crate::observation::HeartbeatReport;
use catalog::ShardId;
use peers::call::{CommitOutage, HeartbeatRequest};
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// How long a proxy sends heartbeats after another one has asked for them.
const REQUESTED_FOR: Duration = Duration::from_secs(8);

#[derive(Debug, Default)]
struct ShardHeartbeats {
    report: HeartbeatReport,
    own_outage: Option<CommitOutage>,
    requested_at: Option<Instant>,
}

/// The heartbeats of all shards that have replicas.
#[derive(Debug, Default)]
pub struct HeartbeatBoard(Mutex<BTreeMap<ShardId, ShardHeartbeats>>);

impl HeartbeatBoard {
    /// Serves the call of a proxy whose heartbeats do not commit.
    pub fn reply(&self, request: HeartbeatRequest) -> Option<CommitOutage> {
        let mut all = self.lock();
        let shard = all
            .get_mut(&request.shard)
            .filter(|shard| shard.report.term == request.term)?;
        shard.requested_at = Some(Instant::now());
        shard.own_outage.clone()
    }

    pub(crate) fn is_requested(&self, shard: ShardId) -> bool {
        let requested_at = self.lock().get(&shard).and_then(|shard| shard.requested_at);
        requested_at.is_some_and(|at| at.elapsed() < REQUESTED_FOR)
    }

    pub(crate) fn report(&self, shard: ShardId) -> HeartbeatReport {
        self.lock()
            .get(&shard)
            .map(|shard| shard.report.clone())
            .unwrap_or_default()
    }

    pub(crate) fn publish(
        &self,
        shard: ShardId,
        report: &HeartbeatReport,
        own_outage: Option<CommitOutage>,
    ) {
        let mut all = self.lock();
        let entry = all.entry(shard).or_default();
        entry.report.clone_from(report);
        entry.own_outage = own_outage;
    }

    pub(crate) fn remove(&self, shard: ShardId) {
        self.lock().remove(&shard);
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<ShardId, ShardHeartbeats>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
