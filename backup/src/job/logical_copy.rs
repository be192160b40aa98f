//! Logical base copies: the dump of a snapshot, whose rows several connections read into files of their own.

use super::context::{JobContext, REQUEST_TIMEOUT};
use super::manifest_writer::{ChunkWriter, FileWriter};
use crate::dump_format;
use crate::error::{BackupError, failed};
use crate::manifest::{BaseCopy, LargeTable, ReplicaSupplement, StoredFile};
use crate::progress::TransferProgress;
use catalog::{Instance, Shard, TableName};
use dump::{ServerSnapshot, SnapshotConns, SnapshotError, SnapshotPurpose, StatementSink};
use futures_util::future::try_join_all;
use std::cell::Cell;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The connections that read one shard.
const READERS: usize = 4;
/// A dump fails if its server sends nothing for this long.
const SILENCE_MAX: Duration = Duration::from_secs(300);
/// The `max_allowed_packet` that a restore uses.
const PACKET_MAX: usize = 1 << 30;
/// The size from which the manifest lists a table.
const LARGE_TABLE_BYTES: u64 = 8 << 20;

/// Tells a silent server from slow storage and from the rate limit.
struct Activity {
    /// The number of sinks that are taking a statement.
    writing: Cell<usize>,
    last_write: Cell<Instant>,
}

impl Activity {
    async fn silence(&self) {
        while self.writing.get() > 0 || self.last_write.get().elapsed() < SILENCE_MAX {
            sleep(REQUEST_TIMEOUT).await;
        }
    }
}

struct FileSink<'w> {
    chunks: ChunkWriter<'w>,
    progress: &'w TransferProgress,
    activity: &'w Activity,
    /// The size of the statements so far.
    bytes: u64,
}

impl StatementSink for FileSink<'_> {
    async fn write(&mut self, object: &str, statement: &[u8]) -> Result<(), SnapshotError> {
        let Activity {
            writing,
            last_write,
        } = self.activity;
        writing.set(writing.get() + 1);
        self.write_assignment(object, statement).await?;
        let stored = self.chunks.split().await;
        stored.map_err(|e| SnapshotError::Interrupted(e.to_string()))?;
        self.bytes += statement.len() as u64;
        self.progress.advance(statement.len() as u64).await;
        writing.set(writing.get() - 1);
        last_write.set(Instant::now());
        Ok(())
    }

    async fn write_assignment(
        &mut self,
        object: &str,
        statement: &[u8],
    ) -> Result<(), SnapshotError> {
        dump_format::put(&mut self.chunks.buffer, object, statement);
        Ok(())
    }
}

/// The sinks of one dump.
struct DumpSinks<'w> {
    head: FileSink<'w>,
    rows: [FileSink<'w>; READERS],
    tail: FileSink<'w>,
    supplement: FileSink<'w>,
}

impl<'w> DumpSinks<'w> {
    fn all(&mut self) -> impl Iterator<Item = &mut FileSink<'w>> {
        let serial = [&mut self.head, &mut self.tail, &mut self.supplement];
        serial.into_iter().chain(&mut self.rows)
    }

    async fn dump(&mut self, mut snapshot: ServerSnapshot) -> Result<BaseCopy, BackupError> {
        let position = snapshot.position.to_string();
        let large_table = |(name, bytes): (&TableName, u64)| {
            let name = name.clone();
            (bytes >= LARGE_TABLE_BYTES).then_some(LargeTable { name, bytes })
        };
        let large_tables = snapshot.table_sizes().filter_map(large_table).collect();
        let can_start_replica = snapshot.replica_supplement().is_some();
        for statement in snapshot.replica_supplement().unwrap_or_default() {
            self.supplement.write("system tables", statement).await?;
        }
        snapshot.dump_head(&mut self.head).await?;
        snapshot.dump_rows(&mut self.rows).await?;
        snapshot.dump_tail(&mut self.tail).await?;
        try_join_all(self.all().map(|sink| sink.chunks.flush())).await?;

        let supplement = ReplicaSupplement {
            files: self.supplement.chunks.files.clone(),
            copy_bytes: self.all().map(|sink| sink.bytes).sum(),
        };
        let head = &self.head.chunks.files;
        let mut rows = Vec::from_iter(self.rows.iter().flat_map(|sink| &sink.chunks.files));
        // The names are numbered, so this is about the order of the keys, in which rows load fastest.
        rows.sort_by_key(|file| (file.path.len(), &file.path));
        let row_files = head.len()..head.len() + rows.len();
        let files = head.iter().chain(rows).chain(&self.tail.chunks.files);
        Ok(BaseCopy {
            position: Some(position),
            files: files.cloned().collect(),
            row_files: Some(row_files),
            large_tables,
            replica_supplement: can_start_replica.then_some(supplement),
            ..BaseCopy::default()
        })
    }
}

/// Dumps `instance` into new files, and deletes them if that fails.
pub(super) async fn copy(
    cx: &JobContext,
    shard: &Shard,
    instance: &Instance,
    files: &FileWriter<'_>,
) -> Result<BaseCopy, BackupError> {
    let activity = Activity {
        writing: Cell::new(0),
        last_write: Cell::new(Instant::now()),
    };
    let sink = || FileSink {
        chunks: ChunkWriter::new(files, &shard.name, "sql"),
        progress: &cx.progress,
        activity: &activity,
        bytes: 0,
    };
    let mut sinks = DumpSinks {
        head: sink(),
        rows: std::array::from_fn(|_| sink()),
        tail: sink(),
        supplement: sink(),
    };
    let mut expected_bytes = 0;
    let dump = async {
        let snapshot = take_snapshot(cx, shard, instance).await?;
        expected_bytes = snapshot.estimated_bytes();
        cx.progress.expect_bytes(expected_bytes);
        sinks.dump(snapshot).await
    };
    let copy = tokio::select! {
        copy = dump => copy,
        () = activity.silence() => Err(failed(format!("instance {} has stopped responding", instance.name))),
    };
    if copy.is_err() {
        let done_bytes = sinks.all().map(|sink| sink.bytes).sum();
        cx.progress.take_back(done_bytes, expected_bytes);
        let written = sinks
            .all()
            .flat_map(|sink| std::mem::take(&mut sink.chunks.files));
        files.discard(&written.collect::<Vec<StoredFile>>()).await;
    }
    copy
}

async fn take_snapshot(
    cx: &JobContext,
    shard: &Shard,
    instance: &Instance,
) -> Result<ServerSnapshot, BackupError> {
    let connect = || cx.shared.connect(shard, instance);
    let primary_login = cx.shared.primary_login(&shard.name)?;
    let conns = SnapshotConns {
        readers: try_join_all((0..READERS).map(|_| connect())).await?,
        locker: connect().await?,
        login: &primary_login.for_instance(&instance.host, instance.port),
    };
    Ok(ServerSnapshot::take(conns, SnapshotPurpose::Backup, PACKET_MAX).await?)
}
