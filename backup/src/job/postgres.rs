//! Copies a PostgreSQL shard with pg_dump, on the snapshot that it has exported at the cut.

use super::context::JobContext;
use super::cut::ClusterCut;
use super::manifest_writer::{ChunkWriter, FileWriter};
use crate::error::{BackupError, failed};
use crate::manifest::{BaseCopy, ShardPoint};
use catalog::ShardId;
use postgres_shard::dump::finish;
use std::time::Duration;
use tokio::io::AsyncReadExt;

/// A dump fails if it writes nothing for this long.
const SILENCE_MAX: Duration = Duration::from_secs(300);
const READ_BYTES: usize = 64 << 10;

pub(super) async fn dump(
    cx: &JobContext,
    cut: &ClusterCut,
    id: ShardId,
    files: &FileWriter<'_>,
) -> Result<(ShardId, ShardPoint), BackupError> {
    let name = cut.catalog.shard_name(id).to_string();
    let base = copy(cx, cut, id, files)
        .await
        .map_err(|error| error.on(&format!("shard {name}")))?;
    Ok((
        id,
        ShardPoint {
            name,
            base: Some(base),
            ..ShardPoint::default()
        },
    ))
}

async fn copy(
    cx: &JobContext,
    cut: &ClusterCut,
    id: ShardId,
    files: &FileWriter<'_>,
) -> Result<BaseCopy, BackupError> {
    let (shard, (snapshot, _)) = cut
        .catalog
        .shards
        .get(&id)
        .zip(cut.snapshots.get(&id))
        .ok_or_else(|| failed("it has no snapshot"))?;
    let login =
        (cx.shared.logins)(&shard.name).map_err(|why| BackupError::Refused(why.to_string()))?;
    let databases = cut.catalog.databases.keys().map(String::as_str);
    let mut child = crate::postgres::database(shard, &login)
        .dump(snapshot, databases)
        .map_err(|error| BackupError::Refused(error.to_string()))?;
    let mut output = child
        .stdout
        .take()
        .ok_or_else(|| failed("pg_dump has no output"))?;
    let mut chunks = ChunkWriter::new(files, &shard.name, "pgdump");
    let mut piece = vec![0; READ_BYTES];
    let mut is_locked = false;
    loop {
        let read = tokio::time::timeout(SILENCE_MAX, output.read(&mut piece)).await;
        let count = read
            .map_err(|_| failed("pg_dump has stopped responding"))?
            .map_err(failed)?;
        if count == 0 {
            break;
        }
        // A table that was truncated or rewritten before pg_dump locked it would be empty in the snapshot.
        if !std::mem::replace(&mut is_locked, true) {
            cx.report_progress(Some(cut.catalog.epoch)).await?;
        }
        chunks.buffer.extend(&piece[..count]);
        chunks.split().await?;
        cx.progress.advance(count as u64).await;
    }
    finish(child).await.map_err(failed)?;
    Ok(BaseCopy {
        instance: shard.primary().name.clone(),
        is_postgres: true,
        files: chunks.finish().await?,
        ..BaseCopy::default()
    })
}
