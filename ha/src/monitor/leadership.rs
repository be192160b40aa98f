//! Which proxy acts. The catalog names the failover leader, and rejects the steps of any other proxy.
//!
//! The lease only decides when to take over. It is the proxy's heartbeat, without the long wait for fencing.

use super::{AUDIT_USER, Monitor};
use catalog::replication::LeaderCommand;
use catalog::{Catalog, Command};
use std::time::Duration;

/// Timeout for a read from the metadata service.
const META_TIMEOUT: Duration = Duration::from_secs(2);

impl Monitor {
    /// Returns this proxy's incarnation if the catalog names it as the leader.
    pub(super) fn leader(&self, catalog: &Catalog) -> Option<u64> {
        Some((self.incarnation)()).filter(|me| *me != 0 && *me == catalog.failover_leader)
    }

    /// Becomes the leader if there is none, or if its lease has expired.
    pub(super) async fn take_over(&self, catalog: &Catalog) {
        let (to, instead_of) = ((self.incarnation)(), catalog.failover_leader);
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
        let state = tokio::time::timeout(META_TIMEOUT, self.meta.state()).await;
        Some(state.ok()?.ok()?.catalog)
    }
}
