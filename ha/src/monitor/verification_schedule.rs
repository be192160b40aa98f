//! Starts the periodic comparisons of replicas with their primaries.

use super::{AUDIT_USER, Monitor};
use catalog::replication::VerificationCommand;
use catalog::settings::REPLICA_VERIFY_INTERVAL;
use catalog::{Catalog, Command, Instance, Shard};
use meta_client::clock::now_ms;
use std::time::Duration;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Returns the replica of a shard whose comparison is due longest. A primary serves one at a time.
fn due_replica<'s>(catalog: &Catalog, shard: &'s Shard, now_ms: u64) -> Option<&'s Instance> {
    let interval_ms = catalog.integer_setting(REPLICA_VERIFY_INTERVAL) * 1_000;
    let is_busy = catalog
        .verification_jobs()
        .any(|job| job.shard.id == shard.id);
    if interval_ms == 0 || is_busy {
        return None;
    }
    let due = shard.replicas().iter().filter(|replica| {
        let verification = &replica.verification;
        replica.is_active()
            && verification.difference.is_none()
            && now_ms.abs_diff(verification.started_ms) >= interval_ms
    });
    due.min_by_key(|replica| replica.verification.started_ms)
}

impl Monitor {
    /// Never returns. Only the failover leader starts jobs.
    pub(super) async fn schedule_verifications(&self) {
        let updates = self.meta.watch();
        loop {
            supervisor::succeeded();
            tokio::time::sleep(CHECK_INTERVAL).await;
            let catalog = updates.borrow().clone();
            if self.leader(&catalog).is_none() {
                continue;
            }
            let at_ms = now_ms();
            let shards = catalog.shards.values();
            for replica in shards.filter_map(|shard| due_replica(&catalog, shard, at_ms)) {
                let instance = replica.name.clone();
                let start = Command::Verification(VerificationCommand::Start { instance, at_ms });
                if let Err(error) = self.meta.propose_as(AUDIT_USER, start, None).await {
                    tracing::debug!(instance = replica.name, %error, "cannot start a verification");
                }
            }
        }
    }
}
