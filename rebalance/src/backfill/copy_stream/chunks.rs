//! The backfill of a copy stream, as a pass of the bulk engine. Catch-up runs between its chunks, and is
//! never throttled.

use super::{CopyStream, Read, SharedState, Write};
use crate::ReshardError;
use crate::backfill::commit_wait;
use crate::model::moving_table::MovingTable;
use crate::model::table_names::Layout;
use bulk::{
    BulkPart, BulkPass, ChunkRecovery, ChunkSize, ChunkWorker, KeyBound, PartId, PartSize,
    ProcessedChunk,
};
use catalog::{Capability, ShardId};
use shard::ServerConn;
use std::time::Duration;

impl SharedState {
    /// Returns the tables that a source has to backfill. In the rollback window they start out complete.
    pub(super) fn backfill_parts(&self, source: ShardId) -> Vec<(&MovingTable, BulkPart)> {
        let is_copied = |table: &&MovingTable| {
            self.checkpoint.serving == Layout::Old && table.sources.contains(&source)
        };
        let part = |table: &MovingTable| BulkPart {
            id: PartId::of(BulkPass::Backfill, table.id),
            shard: source,
            job: Some(self.checkpoint.job),
            size: PartSize::Unknown,
        };
        let tables = self.tables.iter().filter(is_copied);
        tables.map(|table| (table, part(table))).collect()
    }
}

impl CopyStream {
    /// Copies the rows that no checkpoint covers, table by table.
    pub(super) async fn backfill(&mut self) -> Result<(), ReshardError> {
        let shared = self.shared.clone();
        for (table, part) in shared.backfill_parts(self.source) {
            let mut worker = TableBackfill {
                stream: self,
                table,
            };
            shared.engine.run_part(&part, &mut worker).await?;
        }
        self.state.is_backfilled.set(true);
        Ok(())
    }
}

struct TableBackfill<'b> {
    stream: &'b mut CopyStream,
    table: &'b MovingTable,
}

impl ChunkWorker for TableBackfill<'_> {
    type Error = ReshardError;
    const ROWS_MAX: u32 = 5_000;

    async fn process(
        &mut self,
        low: Option<&KeyBound>,
        size: &mut ChunkSize,
    ) -> Result<ProcessedChunk, ReshardError> {
        let table = self.table;
        let source = self.stream.source;
        let shared = self.stream.shared.clone();
        let state = self.stream.state.clone();
        let _step = state.step_lock.lock().await;
        let _serial = if table.needs_serial_steps() {
            Some(shared.relocation_lock.lock().await)
        } else {
            None
        };
        let scan = table.scan(shared.serving(table));
        let conn = self.stream.readers.on(source).await?;
        let end = scan.chunk_end(conn, low, None, size).await?;
        let chunk = scan.condition(low, end.as_ref());
        // MariaDB's snapshots are consistent with its binlog; see `start_point`.
        if conn.has(Capability::Binlog) && !conn.version.contains("MariaDB") {
            commit_wait::wait_for(conn, table, &scan.from, &chunk).await?;
        }
        let rows = self
            .stream
            .copy_from(table, source, &chunk, Read::Snapshot, Write::Replace)
            .await?;
        Ok(ProcessedChunk { end, rows })
    }

    async fn checkpoint_conn(&mut self) -> Result<&mut ServerConn, ReshardError> {
        let store = self
            .stream
            .shared
            .checkpoint_source(self.stream.source)
            .store;
        self.stream.readers.on(store).await
    }

    /// A write that is still in flight could replace a newer row. The job kills it, and then resumes.
    fn recover(&mut self, _: &ReshardError) -> ChunkRecovery {
        ChunkRecovery::Fail
    }

    async fn between_chunks(&mut self, pause: Duration) -> Result<(), ReshardError> {
        self.stream.catch_up(pause).await
    }
}
