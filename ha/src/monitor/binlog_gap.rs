//! Records in the catalog that the check of a commit has found the primary's binlog closed. Any proxy does
//! that, because a restart of the server can hide the gap from the failover leader's probes.

use super::{AUDIT_USER, Monitor};
use catalog::replication::{LeaderCommand, LeaderStep};
use catalog::{Command, Shard, ShardId};
use std::time::Duration;
use supervisor::Backoff;
use tokio::time::{sleep, timeout};

/// How soon the primary of a new term is watched.
const TERM_INTERVAL: Duration = Duration::from_millis(250);
/// The pause between two attempts to record a gap; it doubles up to the maximum.
const RETRY_MIN: Duration = Duration::from_millis(50);
const RETRY_MAX: Duration = Duration::from_secs(10);

/// Runs until it is dropped.
pub(super) async fn run(monitor: &Monitor, id: ShardId) {
    let updates = monitor.meta.watch();
    loop {
        let catalog = updates.borrow().clone();
        let current = catalog.shards.get(&id).and_then(|shard| {
            let handle = monitor.shards.shard_or_external(&shard.name)?;
            handle.is_current(shard).then_some((shard, handle))
        });
        let Some((shard, handle)) = current else {
            sleep(TERM_INTERVAL).await;
            continue;
        };
        let found = handle.login.term.closed_binlog_found();
        if timeout(TERM_INTERVAL, found).await.is_ok() {
            record(monitor, shard).await;
        }
    }
}

/// Returns true while the primary of `found` still is one, also after a restart, and its gap is unrecorded.
fn is_unrecorded(found: &Shard, now: &Shard) -> bool {
    now.replication.is_marked
        && !now.replication.has_binlog_gap
        && now.primary().id == found.primary().id
        && now.replication.binlog_generation == found.replication.binlog_generation
}

async fn record(monitor: &Monitor, found: &Shard) {
    let updates = monitor.meta.watch();
    let mut retries = Backoff::doubling(RETRY_MIN, RETRY_MAX);
    loop {
        let catalog = updates.borrow().clone();
        let now = catalog.shards.get(&found.id);
        let Some(shard) = now.filter(|now| is_unrecorded(found, now)) else {
            return;
        };
        let primary = &shard.primary().name;
        let command = Command::Leader(LeaderCommand::Step {
            leader: catalog.failover_leader,
            shard: shard.id,
            version: shard.replication.version,
            step: LeaderStep::BinlogGap,
            why: format!(
                "{primary} has committed with a closed binlog, so its replicas lack changes"
            ),
        });
        let proposed = monitor.meta.propose_as(AUDIT_USER, command, None);
        if let Ok(Err(error)) = timeout(RETRY_MAX, proposed).await {
            tracing::warn!(shard = shard.name, %error, "cannot record a gap in the binlog");
        }
        retries.pause().await;
    }
}
