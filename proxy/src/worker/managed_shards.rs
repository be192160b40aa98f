//! The shards that can have a failover, and their current outages.

use catalog::ShardId;
use catalog::replication::primary_in_use;
use router::IdentifierSet;
use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::rc::Rc;
use std::time::Instant;

/// A worker's state for failover buffering.
#[derive(Debug, Default)]
pub(super) struct ManagedShards {
    /// For each shard whose replication the cluster manages, the name by which a switchover finds its users.
    pub(super) names: RefCell<HashMap<ShardId, Rc<IdentifierSet>>>,
    /// All those names.
    pub(super) all_names: RefCell<Rc<IdentifierSet>>,
    pub(super) has_managed_shards: Cell<bool>,
    /// When a statement first and last had to wait for each unavailable shard.
    pub(super) outages: RefCell<HashMap<ShardId, (Instant, Instant)>>,
}

impl ManagedShards {
    pub(super) fn follow(&self, catalog: &catalog::Catalog) {
        let managed = catalog.shards.values().filter(|s| s.is_managed());
        let with = |set: IdentifierSet, shard: ShardId| set.with(Some(&primary_in_use(shard)));
        let names = managed
            .clone()
            .map(|s| (s.id, Rc::new(with(IdentifierSet::default(), s.id))));
        self.names.replace(names.collect());
        self.all_names.replace(Rc::new(
            managed.map(|s| s.id).fold(IdentifierSet::default(), with),
        ));
        self.has_managed_shards.set(!self.names.borrow().is_empty());
    }
}
