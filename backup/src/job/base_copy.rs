//! Copies all data of one shard, from a replica if it has a current one.

use super::context::{JobContext, REQUEST_TIMEOUT};
use super::manifest_writer::{ChunkWriter, FileWriter};
use super::{logical_copy, physical_copy};
use crate::error::{BackupError, failed, refused};
use crate::manifest::BaseCopy;
use catalog::backup::BackupMethod;
use catalog::{Instance, Shard};
use shard::GtidSet;
use std::time::Duration;
use supervisor::Backoff;
use tokio::time::{sleep, timeout};

/// Attempts of one shard's copy, and the pauses between them. Together they outlast a failover.
const ATTEMPTS_MAX: u32 = 6;
const RETRY_PAUSE_MIN: Duration = Duration::from_millis(500);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(16);
/// How far behind a replica may be, and how long it gets to reach the start of the backup's binlog.
const LAG_MAX: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
const XA_STATEMENTS: &str = "SELECT ID, HEX(LEFT(INFO, 400)) FROM information_schema.PROCESSLIST \
    WHERE INFO LIKE 'XA PREPARE%' OR INFO LIKE 'XA COMMIT%'";

/// Which instance of a shard to copy.
#[derive(Clone, Copy)]
enum BaseCopySource {
    /// A current replica, or the primary if there is none.
    PreferReplica,
    Primary,
}

/// Chooses the instance to copy, once it has finished every XA branch that is prepared by now. The binlog of
/// the copy has the prepares of all later ones.
async fn source<'s>(
    cx: &JobContext,
    shard: &'s Shard,
    wanted: BaseCopySource,
) -> Result<&'s Instance, BackupError> {
    let mut primary = cx.shared.connect(shard, shard.primary()).await?;
    let finished = async {
        // A branch is in the binlog a moment before and after XA RECOVER lists it.
        for query in [XA_STATEMENTS, "XA RECOVER", XA_STATEMENTS] {
            let mut left = primary.rows(query).await?;
            while !left.is_empty() {
                sleep(POLL_INTERVAL).await;
                let now = primary.rows(query).await?;
                left.retain(|row| now.contains(row));
            }
        }
        primary.executed().await
    };
    let in_doubt = |_| failed("an XA branch stays prepared; see shardctl txn list");
    let finished = timeout(LAG_MAX, finished).await.map_err(in_doubt)??;
    let replica = match wanted {
        BaseCopySource::PreferReplica => current_replica(cx, shard, &finished).await,
        BaseCopySource::Primary => None,
    };
    Ok(replica.unwrap_or(shard.primary()))
}

/// Returns a replica that has applied `start`, if there is one.
async fn current_replica<'s>(
    cx: &JobContext,
    shard: &'s Shard,
    start: &GtidSet,
) -> Option<&'s Instance> {
    let report = cx.shared.topology.report(shard.id)?;
    let is_current = |replica: &&Instance| {
        let lag = report.instances.get(&replica.id).and_then(|seen| seen.lag);
        replica.is_active() && lag.is_some_and(|lag| lag < LAG_MAX)
    };
    // Commits do not wait for a replica that does not acknowledge them.
    let replica = shard
        .replicas()
        .iter()
        .filter(is_current)
        .min_by_key(|replica| replica.acknowledges)?;
    let mut server = cx.shared.connect(shard, replica).await.ok()?;
    let mut retries = Backoff::fixed(POLL_INTERVAL).within(LAG_MAX);
    while !timeout(REQUEST_TIMEOUT, server.executed())
        .await
        .ok()?
        .ok()?
        .contains(start)
    {
        if !retries.wait().await {
            return None;
        }
    }
    Some(replica)
}

/// Copies a shard into new files. A copy that fails is repeated, while those of the other shards go on.
pub(super) async fn take(
    cx: &JobContext,
    shard: &Shard,
    method: BackupMethod,
    files: &FileWriter<'_>,
) -> Result<BaseCopy, BackupError> {
    let mut retries = Backoff::doubling(RETRY_PAUSE_MIN, RETRY_PAUSE_MAX).attempts(ATTEMPTS_MAX);
    let mut wanted = BaseCopySource::PreferReplica;
    let mut failures = 0;
    loop {
        // A failover may have changed the instances.
        let catalog = cx.shared.catalog();
        let shard = catalog.shards.get(&shard.id).unwrap_or(shard);
        let error = match attempt(cx, shard, wanted, method, files).await {
            Err(error @ BackupError::Failed(_)) => error,
            ended => return ended,
        };
        let text = format!("shard {}: {error}", shard.name);
        cx.report_error(&text).await;
        if !retries.wait().await {
            // The job would only repeat the same attempts, and the other shards' copies too.
            return refused(error);
        }
        failures += 1;
        // A replica that fails again and again must not prevent backups.
        if failures == ATTEMPTS_MAX / 2 {
            wanted = BaseCopySource::Primary;
        }
    }
}

async fn attempt(
    cx: &JobContext,
    shard: &Shard,
    wanted: BaseCopySource,
    method: BackupMethod,
    files: &FileWriter<'_>,
) -> Result<BaseCopy, BackupError> {
    let instance = source(cx, shard, wanted).await?;
    let content = match method {
        BackupMethod::Logical => logical_copy::copy(cx, shard, instance, files).await?,
        BackupMethod::Physical => {
            let mut chunks = ChunkWriter::new(files, &shard.name, "stream");
            let position = physical_copy::copy(cx, shard, instance, &mut chunks).await;
            if position.is_err() {
                files.discard(&chunks.files).await;
            }
            BaseCopy {
                position: position?.map(|gtids| gtids.to_string()),
                files: chunks.finish().await?,
                ..BaseCopy::default()
            }
        }
    };
    Ok(BaseCopy {
        method,
        instance: instance.name.clone(),
        divergences: shard.replication.divergences,
        ..content
    })
}
