//! Copies all data of one shard, from a replica if it has a current one.

use super::context::{JobContext, REQUEST_TIMEOUT};
use super::manifest_writer::{ChunkWriter, FileWriter};
use super::physical_copy;
use crate::dump_format;
use crate::error::{BackupError, failed};
use crate::manifest::BaseCopy;
use crate::progress::TransferProgress;
use catalog::backup::BackupMethod;
use catalog::{Instance, Shard};
use ha::snapshot::{ServerSnapshot, SnapshotError, SnapshotPurpose, StatementSink};
use shard::{GtidSet, Login};
use std::cell::Cell;
use std::time::Duration;
use supervisor::Backoff;
use tokio::time::{Instant, sleep, timeout};

/// How far behind a replica may be, and how long it gets to reach the start of the backup's binlog.
const LAG_MAX: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
const XA_STATEMENTS: &str = "SELECT ID, HEX(LEFT(INFO, 400)) FROM information_schema.PROCESSLIST \
    WHERE INFO LIKE 'XA PREPARE%' OR INFO LIKE 'XA COMMIT%'";
/// A dump fails if its server sends nothing for this long.
const SILENCE_MAX: Duration = Duration::from_secs(300);
/// The `max_allowed_packet` that a restore uses.
const PACKET_MAX: usize = 1 << 30;

/// Which instance of a shard to copy.
#[derive(Clone, Copy)]
pub(super) enum BaseCopySource {
    /// A current replica, or the primary if there is none.
    PreferReplica,
    Primary,
}

/// Chooses the instance to copy, once it has finished every XA branch that is prepared by now. The binlog of
/// the copy has the prepares of all later ones.
pub(super) async fn source<'s>(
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

/// Copies `instance` into new files.
pub(super) async fn take(
    cx: &JobContext,
    shard: &Shard,
    instance: &Instance,
    method: BackupMethod,
    files: &FileWriter<'_>,
) -> Result<BaseCopy, BackupError> {
    let extension = if method == BackupMethod::Logical {
        "sql"
    } else {
        "stream"
    };
    let mut chunks = ChunkWriter::new(files, &shard.name, extension);
    let position = match method {
        BackupMethod::Logical => Some(dump(cx, shard, instance, &mut chunks).await?),
        BackupMethod::Physical => physical_copy::copy(cx, shard, instance, &mut chunks).await?,
    };
    Ok(BaseCopy {
        method,
        instance: instance.name.clone(),
        position: position.map(|gtids| gtids.to_string()),
        is_postgres: false,
        files: chunks.finish().await?,
    })
}

struct DumpSink<'a, 'w> {
    chunks: &'a mut ChunkWriter<'w>,
    progress: &'a TransferProgress,
    /// Since when the dump has been waiting for its server.
    waiting: &'a Cell<Option<Instant>>,
}

impl StatementSink for DumpSink<'_, '_> {
    async fn write(&mut self, object: &str, statement: &[u8]) -> Result<(), SnapshotError> {
        self.waiting.set(None);
        dump_format::put(&mut self.chunks.buffer, object, statement);
        self.chunks
            .split()
            .await
            .map_err(|e| SnapshotError::Interrupted(e.to_string()))?;
        self.progress.advance(statement.len() as u64).await;
        self.waiting.set(Some(Instant::now()));
        Ok(())
    }
}

async fn dump(
    cx: &JobContext,
    shard: &Shard,
    instance: &Instance,
    chunks: &mut ChunkWriter<'_>,
) -> Result<GtidSet, BackupError> {
    let progress = &cx.progress;
    let waiting = &Cell::new(Some(Instant::now()));
    let login = Login {
        host: instance.host.as_str().into(),
        port: instance.port,
        term: Default::default(),
        ..cx.shared.primary_login(&shard.name)?
    };
    let dump = async {
        let reader = cx.shared.connect(shard, instance).await?;
        let locker = cx.shared.connect(shard, instance).await?;
        let snapshot =
            ServerSnapshot::take(reader, locker, &login, SnapshotPurpose::Backup, PACKET_MAX)
                .await?;
        let position = snapshot.position.clone();
        progress.expect_bytes(snapshot.estimated_bytes());
        snapshot
            .dump(&mut DumpSink {
                chunks,
                progress,
                waiting,
            })
            .await?;
        Ok(position)
    };
    let silence = async {
        while waiting
            .get()
            .is_none_or(|since| since.elapsed() < SILENCE_MAX)
        {
            sleep(REQUEST_TIMEOUT).await;
        }
    };
    tokio::select! {
        position = dump => position,
        () = silence => Err(failed(format!("instance {} has stopped responding", instance.name))),
    }
}
