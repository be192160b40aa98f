//! Which proxy acts. The catalog names the failover leader, and rejects the steps of any other proxy.
//!
//! The lease only decides when to take over. It is the proxy's heartbeat, without the long wait for fencing.

use super::{AUDIT_USER, Monitor};
use catalog::replication::LeaderCommand;
use catalog::{Catalog, Command, Shard};
use std::time::Duration;

/// Timeout for a read from the metadata service.
const META_TIMEOUT: Duration = Duration::from_secs(2);
/// The interval at which other proxies check the leader's lease while there is nothing to do.
const LEASE_CHECK_INTERVAL: Duration = Duration::from_secs(1);

impl Monitor {
    /// Returns this proxy's incarnation if the catalog names it as the leader.
    pub(super) fn leader(&self, catalog: &Catalog) -> Option<u64> {
        Some((self.incarnation)()).filter(|me| *me != 0 && *me == catalog.failover_leader)
    }

    /// Replaces a lost leader even if there is nothing to do, since it alone probes steady shards often.
    pub(super) async fn watch_leader(&self) {
        let updates = self.meta.watch();
        loop {
            supervisor::succeeded();
            tokio::time::sleep(LEASE_CHECK_INTERVAL).await;
            let catalog = updates.borrow().clone();
            if self.leader(&catalog).is_none() && self.is_candidate(&catalog) {
                self.take_over(&catalog).await;
            }
        }
    }

    fn is_candidate(&self, catalog: &Catalog) -> bool {
        let is_reached = |shard: &Shard| {
            let report = self.topology.report(shard.id);
            report.is_some_and(|r| r.instances.values().any(|seen| seen.probe.is_ok()))
        };
        let mut managed = catalog.shards.values().filter(|shard| shard.is_managed());
        // A leader that has resigned over an unreachable shard must not return at once.
        managed.clone().any(is_reached) && (catalog.failover_leader != 0 || managed.all(is_reached))
    }

    /// Becomes the leader if there is none, or if its lease has expired.
    pub(super) async fn take_over(&self, catalog: &Catalog) {
        let to = (self.incarnation)();
        let instead_of = catalog.failover_leader;
        let Ok(Ok(proxies)) = tokio::time::timeout(META_TIMEOUT, self.meta.proxies()).await else {
            return;
        };
        let leader = proxies.iter().find(|p| p.incarnation == instead_of);
        let lease_ms = catalog.integer_setting("lease_ms");
        if to != 0 && leader.is_none_or(|p| p.silent_ms.is_some_and(|ms| ms > lease_ms)) {
            self.set_leader(to, instead_of).await;
        }
    }

    /// Changes the leader. A failure needs no handling: the next round decides again.
    pub(super) async fn set_leader(&self, to: u64, instead_of: u64) {
        let command = Command::Leader(LeaderCommand::Replace { to, instead_of });
        let proposed = self.meta.propose_as(AUDIT_USER, command, None);
        if let Ok(Ok(_)) = tokio::time::timeout(META_TIMEOUT, proposed).await {
            tracing::info!(to, instead_of, "changed the failover leader");
        }
    }

    /// Returns the current catalog, as a majority of the metadata nodes confirms it.
    pub(super) async fn confirmed_catalog(&self) -> Option<Catalog> {
        let catalog = tokio::time::timeout(META_TIMEOUT, self.meta.confirmed_catalog()).await;
        catalog.ok()?.ok().as_deref().cloned()
    }
}
