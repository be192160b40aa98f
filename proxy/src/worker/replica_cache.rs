//! A worker's copy of the replica topology, so that a read takes no lock to select a replica.

use catalog::{Catalog, InstanceId, ShardId};
use ha::topology::SyncPoint;
use shard::ShardPool;
use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::rc::Rc;
use std::time::{Duration, Instant};

/// A replica that is reachable and replicates the current primary.
pub(crate) struct ReadReplica {
    pub id: InstanceId,
    pub pool: Rc<ShardPool>,
    pub(super) applied: SyncPoint,
    /// The replica is in the proxy's zone.
    pub(super) is_local: bool,
}

/// The instances of a shard that may serve reads.
#[derive(Default)]
pub(super) struct Candidates {
    pub(super) replicas: Vec<Rc<ReadReplica>>,
    /// Whether the primary is in the proxy's zone; `None` if it should not take a share of the reads.
    pub(super) is_primary_local: Option<bool>,
}

/// A worker's state for selecting replicas.
#[derive(Default)]
pub(super) struct ReplicaCache {
    /// Since when the cluster has had replicas. Sessions do not record the time of earlier writes.
    pub(super) since: Cell<Option<Instant>>,
    pub(super) lag_max: Cell<Duration>,
    pub(super) turn: Cell<usize>,
    /// The versions of the topology and the shard directory from which `candidates` is derived.
    pub(super) versions: Cell<(u64, u64)>,
    pub(super) candidates: RefCell<HashMap<ShardId, Rc<Candidates>>>,
    pub(super) avoided_until: RefCell<HashMap<InstanceId, Instant>>,
}

impl ReplicaCache {
    pub(super) fn follow(&self, catalog: &Catalog) {
        let has_replicas = catalog.shards.values().any(|s| !s.replicas().is_empty());
        let since = self.since.get().unwrap_or_else(Instant::now);
        self.since.set(has_replicas.then_some(since));
        let lag_max_ms = catalog.integer_setting("replica_lag_max_ms");
        self.lag_max.set(Duration::from_millis(lag_max_ms));
        self.candidates.take();
    }
}
